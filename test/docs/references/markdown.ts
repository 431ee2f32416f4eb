export const code = (text: string): string => `\`${text}\``

/** Escapes plain text, such as that of `--help`. */
export const escaped = (text: string): string => text.replace(/[\\`*<[\]]/g, '\\$&').replace(/\s*\n\s*/g, ' ')

/** "" without rows. */
export function table(header: readonly string[], rows: readonly (readonly string[])[]): string {
  const line = (cells: readonly string[]): string => `| ${cells.map((c) => c.replaceAll('|', '\\|')).join(' | ')} |`
  return rows.length === 0 ? '' : [line(header), `|${'---|'.repeat(header.length)}`, ...rows.map(line)].join('\n')
}

/** A generated page. Empty paragraphs are left out. */
export function page(title: string, source: string, paragraphs: readonly string[]): string {
  const notice = `<!-- Generated from ${source} by "npm run docs". Do not edit. -->`
  return `${[`# ${title}`, notice, ...paragraphs.filter(Boolean)].join('\n\n')}\n`
}
