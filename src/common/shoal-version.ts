// Shoal's own version numbers: Semantic Versioning without build metadata. Pure.

const VERSION = /^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$/
const LENGTH_MAX = 64

/** Whether the text is a version such as 1.2.3 or 1.2.3-rc.1. Managers send nodes no other form. */
export const isShoalVersion = (text: string): boolean => text.length <= LENGTH_MAX && VERSION.test(text)

/** Negative if `a` is older than `b`. A pre-release precedes its release, and "" precedes every version. */
export function compareShoalVersions(a: string, b: string): number {
  const [[coreA = '', preA], [coreB = '', preB]] = [a.split('-'), b.split('-')]
  const byCore = compareIdentifiers(coreA, coreB)
  if (byCore !== 0 || preA === preB) return byCore
  if (preA === undefined || preB === undefined) return preA === undefined ? 1 : -1
  return compareIdentifiers(preA, preB)
}

const compareIdentifiers = (a: string, b: string): number => a.localeCompare(b, 'en', { numeric: true })

/** Returns the version as a Debian package has it. dpkg sorts `~` before the release, as Semantic Versioning does `-`. */
export const toDebianVersion = (version: string): string => version.replace('-', '~')

export const fromDebianVersion = (version: string): string => version.replace('~', '-')

/** Whether an upgrade from one version to the other leaves out a minor release. A new major release follows any minor one. */
export function skipsRelease(from: string, to: string): boolean {
  const [[major = 0, minor = 0], [toMajor = 0, toMinor = 0]] = [from.split('.').map(Number), to.split('.').map(Number)]
  return toMajor === major ? toMinor > minor + 1 : toMajor > major + 1 || (toMajor > major && toMinor > 0)
}
