// The modules that scripts/manual.mjs makes from docs/.
declare module 'virtual:manual' {
  export type ManualNode = string | [tag: string, children: ManualNode[], attributes?: Record<string, string>];
  /** Loaders by page name, such as "guide/hosts". */
  const pages: Record<string, () => Promise<{ default: ManualNode[] }>>;
  export default pages;
}

declare module 'virtual:manual/sections' {
  /** `to` is like "guide/hosts#deploy", and `words` has the distinct words of the text, in lower case. */
  const sections: { to: string; page: string; title: string; words: string }[];
  export default sections;
}
