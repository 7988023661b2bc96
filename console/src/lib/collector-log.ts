// Picks the warnings and errors out of a Collector's output, which buries them in stack traces and resource attributes.

const MOST_LINES = 10;
const LEVEL = /^(warn|error|fatal)$/;

function fieldsOf(json: string): Record<string, unknown> {
  try {
    return { ...JSON.parse(json) };
  } catch {
    return {};
  }
}

/** The latest distinct problems, oldest first. A Collector logs either JSON, or columns between tabs that end with JSON. */
export function problemsIn(output: string): string[] {
  const problems = output.split(/\r?\n/).flatMap((line) => {
    const columns = line.split('\t');
    const fields = columns.at(-1)?.startsWith('{') ? fieldsOf(columns.pop() ?? '') : {};
    // A failed export that will be retried is logged as information.
    if (!fields.error && !LEVEL.test(String(fields.level ?? columns[1])) && !line.startsWith('Error: ')) return [];
    return [[fields['otelcol.component.id'] ?? fields.name, fields.msg ?? columns.at(-1), fields.error].filter(Boolean).join(': ')];
  });
  return problems.filter((one, at) => problems.lastIndexOf(one) === at).slice(-MOST_LINES);
}
