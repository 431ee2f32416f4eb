// Finds or builds the checkout of an earlier release.
import { execFileSync } from 'node:child_process'
import { existsSync, readFileSync, rmSync, symlinkSync } from 'node:fs'
import { join, resolve } from 'node:path'
import { recordedVersion } from './interface-list.js'

/** The git revision of the previous release. Releases without a tag are named by their commit. */
export function previousRevision(): string {
  const previous = recordedVersion()
  return /\.g([0-9a-f]+)$/.exec(previous)?.[1] ?? `v${previous}`
}

/** `source` is a built checkout, or a git revision, which is built in build/releases and kept there. */
export function builtCheckout(source: string): string {
  if (existsSync(join(source, 'bin/shoald'))) {
    if (!existsSync(join(source, 'build/.built'))) throw new Error(`${source} is not built: run npm run setup there`)
    return resolve(source)
  }
  const commit = execFileSync('git', ['rev-parse', '--verify', `${source}^{commit}`], { encoding: 'utf8' }).trim()
  const dir = resolve('build/releases', commit)
  if (existsSync(join(dir, 'build/.built'))) return dir
  rmSync(dir, { recursive: true, force: true })
  const run = (program: string, ...args: string[]): unknown =>
    execFileSync(program, args, { cwd: dir, stdio: 'inherit' })
  execFileSync('git', ['clone', '--quiet', '--shared', '--no-checkout', '.', dir])
  run('git', 'checkout', '--quiet', '--detach', commit)
  const installed = new Set(dependenciesOf('.'))
  if (dependenciesOf(dir).every((name) => installed.has(name)))
    symlinkSync(resolve('node_modules'), join(dir, 'node_modules'))
  else run('npm', 'ci', '--no-audit', '--no-fund')
  run(process.execPath, 'scripts/build.mjs')
  return dir
}

function dependenciesOf(checkout: string): string[] {
  const lock = readFileSync(join(checkout, 'package-lock.json'), 'utf8')
  const { packages } = JSON.parse(lock) as { packages: Record<string, { version: string }> }
  return Object.entries(packages).flatMap(([path, { version }]) => (path === '' ? [] : `${path}@${version}`))
}
