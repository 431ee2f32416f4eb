// The licence files of a package.
import { execFileSync } from 'node:child_process'
import { existsSync, readdirSync, readFileSync } from 'node:fs'
import { join } from 'node:path'
import { NODE_MAJOR } from '../node-version.mjs'

export const GCC_RUNTIME_LICENSE = 'GPL-3.0-or-later WITH GCC-exception-3.1'

/**
 * Debian's packages that native/Makefile links statically. libstdc++6 stands for GCC's runtime libraries, which also come
 * with Node.js: its copyright file has the GCC Runtime Library Exception.
 */
export const LINKED_LICENSES = {
  'libarchive-dev': 'BSD-2-Clause',
  'libssl-dev': 'Apache-2.0',
  'zlib1g-dev': 'Zlib',
  'libbz2-dev': 'bzip2-1.0.6',
  'liblzma-dev': 'Public domain; 0BSD from version 5.6',
  'libzstd-dev': 'BSD-3-Clause OR GPL-2.0-only',
  'libpcre2-dev': 'BSD-3-Clause',
  'nettle-dev': 'LGPL-3.0-or-later OR GPL-2.0-or-later',
  'libseccomp-dev': 'LGPL-2.1-only',
  'musl-dev': 'MIT',
  'libc6-dev': 'LGPL-2.1-or-later',
  'libstdc++6': GCC_RUNTIME_LICENSE,
}
export const LINKED = Object.keys(LINKED_LICENSES)
/** What is compiled into the addons, besides the npm packages that the bundles import. */
const COMPILED = {
  'node-addon-api': 'node_modules/node-addon-api/LICENSE.md',
  LevelDB: 'node_modules/classic-level/deps/leveldb/leveldb-1.20/LICENSE',
  Snappy: 'node_modules/classic-level/deps/snappy/snappy/COPYING',
}
/** Texts that Debian's copyright files refer to, and other distributions do not have in that place. */
const COMMON = ['GPL-2', 'GPL-3', 'LGPL-2.1', 'LGPL-3']

const DOC_DIR = '/usr/share/doc'
const LINE = `\n${'-'.repeat(100)}\n`

const copyrightFile = (docDir, name) => join(docDir, name, 'copyright')

/** @throws if dpkg has left out a licence that the packages must bring, as in some minimal images */
export function checkCopyrightFiles(docDir = DOC_DIR) {
  const missing = LINKED.map((name) => copyrightFile(docDir, name)).find((file) => !existsSync(file))
  if (missing)
    throw new Error(
      `the packages must bring the licence ${missing}, which is missing: build on a system whose dpkg has no path-exclude for it, such as the image node:${NODE_MAJOR}`,
    )
}

/** /usr/share/doc/shoal/copyright, where Debian expects the licence. */
export const copyright = () => `Shoal
Copyright the Shoal contributors

Licensed under the Apache License, Version 2.0: see LICENSE in this directory
or, on Debian, /usr/share/common-licenses/Apache-2.0.

NOTICE names the projects whose work Shoal follows. THIRD-PARTY-LICENSES has
the copyright notices and licences of the other software in this package.
`

/** @param {ReadonlySet<string>} modules directories of npm packages */
export function moduleLicenses(modules) {
  const parts = ['Shoal is distributed together with the following software.\n']
  for (const dir of [...modules].sort()) {
    const { name, version, license = 'see below' } = JSON.parse(readFileSync(join(dir, 'package.json'), 'utf8'))
    const files = readdirSync(dir).filter((f) => /^(licen[cs]e|copying|notice)/i.test(f))
    parts.push(`${name} ${version}: ${license}\n\n${files.map((f) => readFileSync(join(dir, f), 'utf8')).join('\n')}`)
  }
  return parts.join(LINE)
}

/** The copyright file of an installed Debian package, below a line that names its source and its `usage`. */
function debianLicense(name, usage) {
  // biome-ignore lint/suspicious/noTemplateCurlyInString: dpkg-query's own fields
  const sources = execFileSync('dpkg-query', ['-W', '-f', '${source:Package} ${source:Version}\n', name], {
    encoding: 'utf8',
  })
  const text = readFileSync(copyrightFile(DOC_DIR, name), 'utf8')
  return `Debian source package ${sources.split('\n')[0]}: ${usage}\n\n${text}`
}

/**
 * The licences of all other software in a package.
 * @param {{ modules: ReadonlySet<string>, runtime: import('./runtime.mjs').Runtime }} of `modules`: directories of npm packages
 */
export function thirdPartyLicenses({ modules, runtime }) {
  const parts = [moduleLicenses(modules)]
  for (const [name, file] of Object.entries(COMPILED)) parts.push(`${name}\n\n${readFileSync(file, 'utf8')}`)
  for (const name of LINKED) parts.push(debianLicense(name, 'its library is linked statically'))
  parts.push(`Node.js and its libraries: runtime\n\n${runtime.license}`)
  if (runtime.libatomic) parts.push(debianLicense(runtime.libatomic, 'its libatomic is in runtime/lib'))
  for (const name of COMMON) {
    const file = `/usr/share/common-licenses/${name}`
    if (existsSync(file)) parts.push(`${name}\n\n${readFileSync(file, 'utf8')}`)
  }
  return parts.join(LINE)
}
