// `npm run dev:sandbox`: Vite's development server in front of a sandbox with sample data.
import { createServer } from 'vite';
import { addDomains } from './sample-domains.mjs';
import { addOffers, addWorkers } from './sample-fleet.mjs';
import { Sandbox } from './sandbox.mjs';

// Exit handlers stop the server and delete its data.
process.on('SIGINT', () => process.exit(0));
console.log('Creating sample data...');
const sandbox = await Sandbox.sample();
await addWorkers(sandbox, Math.max(1, Number(process.env.SANDBOX_AGENTS ?? 20)));
await addOffers(sandbox);
await addDomains(sandbox);
process.env.MUSTER_URL = sandbox.url;
const vite = await (await createServer()).listen();
vite.printUrls();
for (const [user, { password }] of Object.entries(sandbox.accounts)) console.log(`  login: ${user} / ${password}`);
