/** What differs from run to run: ids, ages, the suffix of a development build, sizes of spaces between columns. */
function normal(text: string): string {
  return text
    .split('\n')
    .map((line) =>
      line
        .replace(/(?<=\d)-dev(?:\.\w+)*/g, '')
        .replace(/^( *(?:\\_ )?)[0-9a-z]{12}(?= )/, '$1ID')
        .replace(/\b(?:[0-9a-f]{64}|[0-9a-f]{12}|[0-9a-z]{25})\b/g, 'ID')
        .replace(/\b(?:less than a|about an?|\d+) (?:second|minute|hour)s?\b/gi, 'AGE')
        .replace(/[ \t]+/g, ' ')
        .trim(),
    )
    .join('\n')
    .trim()
}

/** In what a page shows, `...` stands for anything within a line, and for any lines where it has one to itself. */
export function fits(expected: string, printed: string): boolean {
  const pattern = normal(expected)
    .split('\n')
    .map((line) => (line === '...' ? '(?:.*\n)*?' : `${line.split('...').map(escaped).join('.*')}\n`))
    .join('')
  return new RegExp(`^${pattern}$`).test(`${normal(printed)}\n`)
}

const escaped = (text: string): string => text.replace(/[\\^$.*+?()[\]{}|]/g, '\\$&')
