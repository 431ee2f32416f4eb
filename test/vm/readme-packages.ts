// The packages that `npm run soak -- readme` installs.
import { execFileSync } from 'node:child_process'
import { cpSync, existsSync, readdirSync, renameSync, rmSync, utimesSync } from 'node:fs'
import { join, resolve } from 'node:path'

/** Builds a checkout's packages for hosts and for the laptop in `out`. */
export function buildPackages(checkout: string, out: string): void {
  rmSync(out, { recursive: true, force: true })
  // Machines take minutes for xz.
  const formats = ['--format=deb', '--format=cli', '--compression=gzip', '--level=1']
  execFileSync(process.execPath, ['scripts/package.mjs', ...formats, '--out', resolve(out)], {
    cwd: checkout,
    stdio: 'inherit',
  })
}

/** Copies the packages of an earlier release to `out`. They are built once, and kept in its checkout. */
export function copyReleasePackages(checkout: string, out: string): void {
  const kept = join(checkout, 'build/package/readme')
  if (!existsSync(kept)) {
    // Its node_modules may be a link, which its setup refuses if that is older than the lock file.
    utimesSync(join(checkout, 'package-lock.json'), 0, 0)
    buildPackages(checkout, `${kept}.new`)
    renameSync(`${kept}.new`, kept)
  }
  cpSync(kept, out, { recursive: true })
}

/** The version of the packages in a directory. */
export function packagesVersion(dir: string): string {
  return readdirSync(dir).flatMap((name) => /^shoal-cli-(.+)\.tgz$/.exec(name)?.[1] ?? [])[0]!
}
