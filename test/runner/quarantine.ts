/** A test file that is run a second time when it fails. */
export interface QuarantineEntry {
  /** The source file, such as `test/integration/stack.test.ts`. */
  readonly file: string
  readonly cause: string
}

const ENTRIES_MAX = 5

/** Parses test/quarantine.json. Throws when the list breaks a rule of docs/internals/contributing.md, "Flaky tests". */
export function parseQuarantine(text: string, exists: (file: string) => boolean): QuarantineEntry[] {
  const entries = JSON.parse(text) as QuarantineEntry[]
  const invalid = (problem: string): Error => new Error(`test/quarantine.json: ${problem}`)
  if (entries.length > ENTRIES_MAX) throw invalid(`${entries.length} files, the limit is ${ENTRIES_MAX}: fix one first`)
  for (const { file, cause } of entries) {
    if (!/^test\/integration\/[\w/-]+\.test\.ts$/.test(file))
      throw invalid(`${file} is not in test/integration: unit tests and simulations are never retried`)
    if (!exists(file)) throw invalid(`${file} does not exist: remove its entry`)
    if (!cause?.trim()) throw invalid(`${file} has no cause: say why it fails`)
  }
  return entries
}
