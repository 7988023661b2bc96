// Full-text search of the built-in manual. The index is fetched with the first search.

export interface Section {
  href: string;
  title: string;
  page: string;
}

const wordsOf = (text: string): string[] => text.toLowerCase().match(/\w+/g) ?? [];
/** What a question has besides its subject. */
const FILLERS = new Set(['a', 'an', 'the', 'how', 'what', 'why', 'do', 'does', 'can', 'is', 'i', 'my', 'to']);
/** Lets "backups" find "backup". The search is by prefix, so the reverse needs nothing. */
const stem = (word: string): string => word.replace(/(?<=\w{3})s$/, '');

/** The sections that have every word of `text`, best first: a match in a heading counts most, and the guide precedes the reference. */
export async function searchManual(text: string): Promise<Section[]> {
  const asked = wordsOf(text).filter((word) => !FILLERS.has(word)).map(stem);
  if (asked.length === 0) return [];
  const { default: sections } = await import('virtual:manual/sections');
  return sections.flatMap(({ to, page, title, words }) => {
    const [heading, context] = [wordsOf(title), wordsOf(page)];
    const scores = asked.map((word): number => {
      const begins = (one: string): boolean => one.startsWith(word);
      return heading.some(begins) ? 4 + 1 / heading.length : context.some(begins) ? 2 : Number(` ${words}`.includes(` ${word}`));
    });
    const score = scores.reduce((sum, one) => sum + one) * (to.startsWith('guide/') ? 1 : 0.5) + Number(page === title) / 2;
    return scores.includes(0) ? [] : [{ href: `/manual/${to}`, title, page, score }];
  }).sort((a, b) => b.score - a.score);
}
