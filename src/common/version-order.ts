// The order of version numbers such as "1.41", "v2.26.1" and "6.1.0-rc3". Pure.

const numbersOf = (version: string): number[] => (/^v?(\d+(?:\.\d+)*)/.exec(version)?.[1] ?? '0').split('.').map(Number)

/** Compares the first three numbers: negative if `a` is older than `b`. A text that is no version is older than all others. */
export function compareVersions(a: string, b: string): number {
  const [x, y] = [numbersOf(a), numbersOf(b)]
  return [0, 1, 2].map((i) => (x[i] ?? 0) - (y[i] ?? 0)).find((difference) => difference !== 0) ?? 0
}

/** Whether a version is the wanted one, or a newer one. */
export const atLeast = (version: string, wanted: string): boolean => compareVersions(version, wanted) >= 0
