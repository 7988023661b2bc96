// Changes that the console makes to Compose files. Import this on demand, because it needs the YAML parser.
import { parseDocument } from 'yaml';

const STYLE = { lineWidth: 0, flowCollectionPadding: false };

/** Passes variables to a service of a generated file. Those that the file sets keep their value. */
export function passVariables(text: string, service: string, names: string[]): string {
  const document = parseDocument(text);
  for (const name of names) {
    const path = ['services', service, 'environment', name];
    if (!document.hasIn(path)) document.setIn(path, `\${${name}:-}`);
  }
  return document.toString(STYLE);
}
