import { invalid } from '../../common/index.js'

/** A two-way table between Docker's words and the enum; an unknown word is refused with the words that are known. */
export function enumNames<E extends number>(
  what: string,
  table: Readonly<Record<string, E>>,
): { from(word: string | null | undefined, absent: E): E; to(value: E): string } {
  return {
    from(word, absent) {
      if (word === undefined || word === null || word === '') return absent
      const key = typeof word === 'string' ? word.toLowerCase() : ''
      if (!Object.hasOwn(table, key))
        throw invalid(
          'badWord',
          `invalid ${what} ${JSON.stringify(word).slice(0, 80)}: use one of ${Object.keys(table).join(', ')}`,
        )
      return table[key]!
    },
    to: (value) => Object.keys(table).find((k) => table[k] === value) ?? '',
  }
}
