import { withoutControls } from '../common/printable.js'

/**
 * How control characters in output are treated. By default they are escaped, since names, labels and errors come from
 * other people and hosts.
 *
 * - `data`: escaped only on a terminal, for output that programs read, such as that of `--format`
 * - `raw`: never escaped, for logs and for the command's own cursor movements
 */
export type OutputMode = 'data' | 'raw'

/** The function that writes text to standard output or standard error. */
export const writerFor =
  (stream: () => Pick<NodeJS.WriteStream, 'write' | 'isTTY'>) =>
  (text: string, mode?: OutputMode): void => {
    const to = stream()
    to.write(mode === 'raw' || (mode === 'data' && !to.isTTY) ? text : withoutControls(text))
  }

/** The mode for the output of a `--format` template. Escape sequences in the template itself are the user's own. */
export const templateMode = (format: string): OutputMode =>
  format.includes('\x1b') || /\\(?:x1b|033|u001b)/i.test(format) ? 'raw' : 'data'
