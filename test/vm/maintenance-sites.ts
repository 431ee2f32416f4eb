import { execFileSync } from 'node:child_process'
import { mkdirSync, rmSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'

/** Where maintenance.sh serves a site. */
const SITE = 'http://127.0.0.1:8000'

/** The directories that `makeSites` writes: each one's key and versions. The daemon of 0.2.2 exits. */
export const SITES = {
  first: { key: 'owner', versions: ['0.2.0'] },
  later: { key: 'owner', versions: ['0.2.0', '0.2.1', '0.2.2'] },
  'wrong-key': { key: 'other', versions: ['0.2.0', '0.2.1'] },
} as const

/** Packages this build as three versions, and releases them with test keys. */
export function makeSites(dir: string): void {
  const [packages, home, tree] = ['packages', 'gnupg', 'broken'].map((name) => join(dir, name)) as [
    string,
    string,
    string,
  ]
  const run = (program: string, ...args: string[]): void =>
    void execFileSync(program, args, { stdio: 'inherit', env: { ...process.env, GNUPGHOME: home } })
  const debOf = (version: string): string => join(packages, `shoal_${version}_amd64.deb`)

  const versions = SITES.later.versions.flatMap((version) => ['--version', version])
  // Emulated machines take minutes for xz.
  run(
    process.execPath,
    'scripts/package.mjs',
    '--format=deb',
    '--compression=gzip',
    '--level=1',
    '--out',
    packages,
    ...versions,
  )
  run('dpkg-deb', '--raw-extract', debOf('0.2.2'), tree)
  writeFileSync(join(tree, 'usr/lib/shoal/bin/shoald'), '#!/bin/sh\nexit 1\n')
  run('dpkg-deb', '-Zgzip', '-z1', '--build', tree, debOf('0.2.2'))

  mkdirSync(home, { mode: 0o700 })
  try {
    for (const key of ['owner', 'other'])
      run('gpg', '--batch', '--quiet', '--passphrase', '', '--quick-generate-key', key, 'ed25519', 'sign', 'never')
    for (const [name, site] of Object.entries(SITES)) {
      const files = site.versions.flatMap((version) => ['--package', debOf(version)])
      run(
        process.execPath,
        'scripts/release.mjs',
        '--key',
        site.key,
        '--site',
        SITE,
        '--out',
        join(dir, name),
        ...files,
      )
    }
  } finally {
    run('gpgconf', '--kill', 'all')
    for (const path of [packages, home, tree]) rmSync(path, { recursive: true })
  }
}
