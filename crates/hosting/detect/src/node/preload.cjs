// Makes the server on PORT reachable from outside the container, and lets it finish its requests on SIGTERM.
const net = require('net');
const listen = net.Server.prototype.listen;
const reachable = (host) => (['localhost', '127.0.0.1', '::1'].includes(host) ? '0.0.0.0' : host);
net.Server.prototype.listen = function (...args) {
  const hasOptions = args[0] instanceof Object;
  if (String(hasOptions ? args[0].port : args[0]) === process.env.PORT) {
    if (hasOptions) args[0] = { ...args[0], host: reachable(args[0].host) };
    else if (args.length > 1) args[1] = reachable(args[1]);
    this.once('listening', () => stopOnSignal(this));
  }
  return listen.apply(this, args);
};
function stopOnSignal(server) {
  let requests = 0;
  server.prependListener('request', (_, response) => {
    requests += 1;
    response.once('close', () => (requests -= 1));
  });
  // A handler that only closes the server leaves open database connections to keep the process alive.
  const onlyCloses = (code) => code.split('.close()').length === 2 && !/await|then|exit|Timeout/.test(code);
  process.prependOnceListener('SIGTERM', () => {
    const handlers = process.listeners('SIGTERM').map(String);
    if (handlers.length === 0) server.close();
    if (handlers.every(onlyCloses)) setInterval(() => requests || server.listening || process.exit(), 200).unref();
  });
}
