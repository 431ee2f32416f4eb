import { execFileSync, spawnSync } from 'node:child_process'
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'
import { requireProgram } from '../support/skip.js'

interface BuildVersion {
  readonly version: string
  readonly sourceVersion: string
  readonly commit: string
}
const { buildVersion, isVersion, toDebianVersion } = (await import(resolve('scripts/version.mjs'))) as {
  buildVersion(top: string): BuildVersion
  isVersion(text: string): boolean
  toDebianVersion(version: string): string
}

test('development builds name their commit, and dpkg sorts them between the releases', (t) => {
  for (const program of ['git', 'dpkg']) requireProgram(program)
  const dir = mkdtempSync(join(tmpdir(), 'shoal-version-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const identity = ['-c', 'user.name=test', '-c', 'user.email=test@example.com']
  const env = { PATH: process.env.PATH }
  const git = (...args: string[]): string =>
    execFileSync('git', [...identity, ...args], { cwd: dir, env, encoding: 'utf8' })
  writeFileSync(join(dir, 'package.json'), '{"version":"1.2.0"}')
  t.deepEqual(buildVersion(dir), { version: '1.2.0', sourceVersion: '1.2.0', commit: '' })

  git('init', '--quiet')
  git('add', '.')
  const versions = ['1.1.9']
  for (let count = 1; count <= 10; count++) {
    git('commit', '--quiet', '--allow-empty', '-m', 'change')
    if (count >= 9) versions.push(buildVersion(dir).version)
  }
  const hash = git('rev-parse', 'HEAD')
  t.is(versions.at(-1), `1.2.0-dev.10.g${hash.slice(0, 7)}`)
  git('tag', 'v1.2.0')
  t.deepEqual(buildVersion(dir), { version: '1.2.0', sourceVersion: '1.2.0', commit: hash.slice(0, 12) })
  writeFileSync(join(dir, 'package.json'), '{"version":"1.2.0"}\n')
  t.is(buildVersion(dir).version, `1.2.0-dev.10.g${hash.slice(0, 7)}.dirty`)

  versions.push(buildVersion(dir).version, '1.2.0-rc.1', '1.2.0')
  for (const [i, later] of versions.slice(1).entries()) {
    const args = ['--compare-versions', toDebianVersion(versions[i]!), 'lt', toDebianVersion(later)]
    t.is(spawnSync('dpkg', args).status, 0, args.join(' '))
    t.true(isVersion(later), later)
  }
})

test('the command and the daemon print the version of the build, and the runtime that of its sources', (t) => {
  const { version, sourceVersion } = JSON.parse(readFileSync('build/src/version.json', 'utf8')) as BuildVersion
  const printed = (program: string): string =>
    execFileSync(program, ['--version'], { encoding: 'utf8' }).split('\n')[0]!
  t.is(printed('bin/shoal'), `Shoal version ${version}`)
  t.is(printed('bin/shoald'), `Shoal version ${version}`)
  t.is(printed('build/native/shoal-runtime'), `shoal-runtime version ${sourceVersion}`)
})

test('a version that dpkg or a parser of engine versions would refuse is not packaged', (t) => {
  for (const version of ['v1.2.3', '1.2', '1.2.3+a', '1.2.3~a', '1.2.3-a-b', '01.2.3', '1.2.3/..', '']) {
    const { status, stderr } = spawnSync(process.execPath, ['scripts/package.mjs', '--version', version], {
      encoding: 'utf8',
    })
    t.is(status, 1)
    t.is(stderr, `--version ${version}: specify a version such as 1.2.3 or 1.2.3-rc.1\n`)
  }
})
