// Lets xterm.js run under the content security policy, which forbids <style> elements and style attributes but allows
// the CSS object model. xterm's `documentOverride` option does not reach its viewport and rows, hence the global patch.

/** Until the returned function is called, created elements apply their styles through the CSS object model. */
export function redirectInlineStyles(): () => void {
  const sheets: CSSStyleSheet[] = [];
  const create = Document.prototype.createElement.bind(document);

  function styleElement(): HTMLElement {
    const sheet = new CSSStyleSheet();
    sheets.push(sheet);
    document.adoptedStyleSheets = [...document.adoptedStyleSheets, sheet];
    return Object.defineProperty(create('template'), 'textContent', { set: (css: string) => sheet.replaceSync(css) });
  }

  function setAttribute(this: HTMLElement, name: string, value: string): void {
    if (name === 'style') this.style.cssText = value;
    else Element.prototype.setAttribute.call(this, name, value);
  }

  const patched = (tag: string): HTMLElement => (tag === 'style' ? styleElement() : Object.assign(create(tag), { setAttribute }));
  Object.assign(document, { createElement: patched });
  return () => {
    // A newer terminal may have patched it again.
    if (document.createElement === patched) Reflect.deleteProperty(document, 'createElement');
    document.adoptedStyleSheets = document.adoptedStyleSheets.filter((sheet) => !sheets.includes(sheet));
  };
}
