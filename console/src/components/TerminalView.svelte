<!-- An xterm.js terminal attached to one exec session. Removing it hangs up the process. -->
<script lang="ts">
  import { FitAddon } from '@xterm/addon-fit';
  import { Terminal } from '@xterm/xterm';
  import '@xterm/xterm/css/xterm.css';
  import { onMount } from 'svelte';
  import { redirectInlineStyles } from '../lib/csp-styles';
  import { Exec, type ExecEvent, type ExecRequest } from '../lib/exec';

  const { path, request, onevent }: { path: string; request: ExecRequest; onevent: (event: ExecEvent) => void } = $props();
  let element: HTMLElement;

  onMount(() => {
    const { color, backgroundColor, fontFamily } = getComputedStyle(element);
    const restoreStyles = redirectInlineStyles();
    const terminal = new Terminal({ fontFamily, fontSize: 13, scrollback: 5000, minimumContrastRatio: 4.5, theme: { foreground: color, background: backgroundColor } });
    const fit = new FitAddon();
    terminal.loadAddon(fit);
    terminal.open(element);
    fit.fit();
    const socket = new WebSocket(window.location.origin.replace(/^http/, 'ws') + path);
    const exec: Exec = new Exec(socket, { ...request, tty: { cols: terminal.cols, rows: terminal.rows } }, (bytes) => terminal.write(bytes), (event) => {
      // After the end, the terminal must not trap the keyboard.
      if (event.type !== 'opened') terminal.attachCustomKeyEventHandler(() => false);
      exec.resize(terminal);
      onevent(event);
    });
    terminal.onData((text) => exec.write(new TextEncoder().encode(text)));
    terminal.onBinary((text) => exec.write(Uint8Array.from(text, (char) => char.charCodeAt(0))));
    terminal.onResize((size) => exec.resize(size));
    terminal.attachCustomKeyEventHandler((event) => !(event.key === 'Tab' && event.shiftKey));
    terminal.focus();
    const observer = new ResizeObserver(() => fit.fit());
    observer.observe(element);
    return () => {
      observer.disconnect();
      exec.close();
      terminal.dispose();
      restoreStyles();
    };
  });
</script>

<div class="frame"><div class="screen" bind:this={element}></div></div>

<style>
  .frame { color-scheme: dark; padding: var(--u2); background: var(--terminal-bg); border: 1px solid var(--line); border-radius: var(--radius); }
  .screen { height: max(240px, 100dvh - 400px); overflow: hidden; background: var(--terminal-bg); color: var(--terminal-text); font-family: var(--font-code); }
  .screen :global(.xterm .xterm-viewport) { background: var(--terminal-bg); overflow-y: hidden; }
</style>
