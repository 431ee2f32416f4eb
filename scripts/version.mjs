// The version of a build. package.json names the next release; every other commit is a development build that precedes it.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync } from 'node:fs'
import { join } from 'node:path'

/**
 * The content of build/src/version.json. The programs read it at run time, so a commit recompiles nothing.
 * @typedef {object} BuildVersion
 * @property {string} version `0.2.0` for a release, else `0.2.0-dev.COMMITS.gHASH`, with `.dirty` after uncommitted changes
 * @property {string} sourceVersion that of package.json, which is compiled into the native programs
 * @property {string} commit empty outside a git checkout
 */

/** Semantic versions that dpkg accepts too. No build metadata: nodes report `29.0.0+shoalVERSION`, which has room for one `+`. */
export const isVersion = (text) => /^(0|[1-9]\d*)(\.(0|[1-9]\d*)){2}(-[0-9A-Za-z]+(\.[0-9A-Za-z]+)*)?$/.test(text)

/** dpkg sorts a version with `~` before the release, as Semantic Versioning does with `-`. */
export const toDebianVersion = (version) => version.replace('-', '~')
export const fromDebianVersion = (version) => version.replace('~', '-')

/**
 * A clean checkout of the tag `vVERSION` is the release, and so is a source archive, which has no history.
 * @returns {BuildVersion}
 */
export function buildVersion(top = '.') {
  const { version: sourceVersion } = JSON.parse(readFileSync(join(top, 'package.json'), 'utf8'))
  if (!existsSync(join(top, '.git'))) return { version: sourceVersion, sourceVersion, commit: '' }
  const git = (...args) =>
    execFileSync('git', ['--no-optional-locks', ...args], { cwd: top, encoding: 'utf8', stdio: 'pipe' }).trim()
  let hash
  try {
    hash = git('rev-parse', 'HEAD')
  } catch {
    // git is not installed, there is no commit yet, or the checkout belongs to another user.
    return { version: `${sourceVersion}-dev`, sourceVersion, commit: '' }
  }
  const isDirty = git('status', '--porcelain', '--untracked-files=no') !== ''
  const commit = `${hash.slice(0, 12)}${isDirty ? '-dirty' : ''}`
  if (!isDirty && git('tag', '--points-at', 'HEAD', `v${sourceVersion}`) !== '')
    return { version: sourceVersion, sourceVersion, commit }
  // The number of commits orders the builds of a branch.
  const preRelease = `dev.${git('rev-list', '--count', 'HEAD')}.g${hash.slice(0, 7)}${isDirty ? '.dirty' : ''}`
  return { version: `${sourceVersion}-${preRelease}`, sourceVersion, commit }
}
