// Node's compile cache, for the package with only the command. That package runs on the user's Node.js, so it cannot bring
// a code cache from build time.
import fs = require('node:fs')
import nodeModule = require('node:module')
import path = require('node:path')

/** How many pairs of a Shoal version and a Node.js version keep their cache. */
const CACHES_MAX = 4

/**
 * Enables the cache for the modules that are loaded afterwards, in `shoal/compile-cache` of the user's cache directory.
 * Without a directory of the user's own, the command only starts more slowly.
 */
function enableCompileCache(version: string): void {
  try {
    const root = ownCacheDirectory()
    if (root === null) return
    const dir = path.join(root, `${version}-node-${process.versions.node}`)
    if (!fs.existsSync(dir)) removeOldest(root)
    nodeModule.enableCompileCache(dir)
  } catch {
    // The home is missing or read-only, or another command is removing the same caches.
  }
}

/** Creates the directory of all caches. Returns null if another user could put code there, as with HOME=/tmp or under sudo. */
function ownCacheDirectory(): string | null {
  const { XDG_CACHE_HOME = '', HOME = '' } = process.env
  const isXdg = path.isAbsolute(XDG_CACHE_HOME)
  if (!isXdg && !(path.isAbsolute(HOME) && isOwn(HOME))) return null
  const cacheHome = isXdg ? XDG_CACHE_HOME : path.join(HOME, '.cache')
  const root = path.join(cacheHome, 'shoal/compile-cache')
  for (const dir of [cacheHome, path.dirname(root), root]) {
    if (!fs.existsSync(dir)) fs.mkdirSync(dir, 0o700)
    if (!isOwn(dir)) return null
  }
  return root
}

function isOwn(dir: string): boolean {
  const { uid, mode } = fs.statSync(dir)
  return uid === process.geteuid?.() && (mode & fs.constants.S_IWOTH) === 0
}

/** Makes room for one more cache. */
function removeOldest(root: string): void {
  const caches = fs.readdirSync(root).map((name) => path.join(root, name))
  caches.sort((a, b) => fs.statSync(b).mtimeMs - fs.statSync(a).mtimeMs)
  for (const dir of caches.slice(CACHES_MAX - 1)) fs.rmSync(dir, { recursive: true, force: true })
}

export = enableCompileCache
