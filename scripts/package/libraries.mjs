// The shared libraries that a package's programs need, and the Debian packages that have them.
import { execFileSync } from 'node:child_process'
import { closeSync, openSync, readdirSync, readSync } from 'node:fs'
import { basename, join } from 'node:path'

/**
 * The libraries that a package may need from the host, with their Debian packages. apt itself needs these, so every host
 * has them. Add no other: `swarm upgrade` installs a package without apt's sources.
 */
const PACKAGES = [
  [/^(lib(c|m|dl|rt|pthread|util|resolv)|ld-linux[\w-]*)\.so\./, 'libc6 (>= 2.31)'],
  [/^libgcc_s\.so\.1$/, 'libgcc-s1'],
  [/^libstdc\+\+\.so\.6$/, 'libstdc++6'],
]

/**
 * The packages with the libraries that the tree's programs need, and that it does not bring itself.
 * @param {string} tree
 * @returns {string[]}
 * @throws if a program needs a library that hosts may lack
 */
export function libraryPackages(tree) {
  const entries = readdirSync(tree, { recursive: true, withFileTypes: true })
  const own = new Set(entries.map(({ name }) => name))
  const programs = entries
    .filter((e) => e.isFile())
    .map((e) => join(e.parentPath, e.name))
    .filter(isElf)
  const packages = new Set()
  for (const program of programs)
    for (const library of neededLibraries(program).filter((name) => !own.has(name))) {
      const [, name] = PACKAGES.find(([pattern]) => pattern.test(library)) ?? []
      if (!name)
        throw new Error(
          `${basename(program)} needs ${library}, which hosts may lack: link it statically, or bundle it in scripts/package/runtime.mjs`,
        )
      packages.add(name)
    }
  return [...packages].sort()
}

/**
 * Names of the shared libraries that a program or library asks for.
 * @param {string} file
 * @returns {string[]}
 */
export function neededLibraries(file) {
  const table = execFileSync('readelf', ['-d', file], { encoding: 'utf8', env: { ...process.env, LC_ALL: 'C' } })
  return [...table.matchAll(/\(NEEDED\).*\[(.+)\]/g)].map((m) => m[1])
}

/** @param {string} file */
function isElf(file) {
  const magic = Buffer.alloc(4)
  const fd = openSync(file, 'r')
  readSync(fd, magic)
  closeSync(fd)
  return magic.toString('latin1') === '\x7fELF'
}
