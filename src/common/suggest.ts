const DISTANCE_MAX = 2
/** Longer words are not misspelt ones. */
const LENGTH_MAX = 100

/** How many characters have to be added, removed, changed, or exchanged with the next one. */
function distance(a: string, b: string): number {
  let before: number[] = []
  let row = Array.from({ length: b.length + 1 }, (_, i) => i)
  for (let i = 1; i <= a.length; i++) {
    const next = [i]
    for (let j = 1; j <= b.length; j++) {
      const isExchanged = i > 1 && j > 1 && a[i - 1] === b[j - 2] && a[i - 2] === b[j - 1]
      const changed = row[j - 1]! + (a[i - 1] === b[j - 1] ? 0 : 1)
      const exchanged = isExchanged ? before[j - 2]! + 1 : changed
      next.push(Math.min(row[j]! + 1, next[j - 1]! + 1, changed, exchanged))
    }
    before = row
    row = next
  }
  return row[b.length]!
}

/** The word that was probably meant; "" if none is similar, or if the word itself is known. */
export function nearest(word: string, known: Iterable<string>): string {
  let best = ''
  let least = DISTANCE_MAX + 1
  if (word.length > LENGTH_MAX) return ''
  for (const name of known) {
    if (name === word) return ''
    if (Math.abs(name.length - word.length) >= least) continue
    const far = distance(word, name)
    if (far < least) {
      best = name
      least = far
    }
  }
  return best
}

/** " (did you mean X?)", or nothing. */
export function didYouMean(word: string, known: Iterable<string>): string {
  const match = nearest(word, known)
  return match === '' ? '' : ` (did you mean ${match}?)`
}
