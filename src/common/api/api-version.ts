/** The newest version of the Engine API that every release of shoald serves. */
export const BASELINE_API_VERSION = '1.50'

/** Compares API versions such as "1.9" and "1.41". */
export function atLeast(version: string, wanted: string): boolean {
  const [a, b] = version.split('.').map(Number)
  const [c, d] = wanted.split('.').map(Number)
  return a! > c! || (a === c && b! >= d!)
}
