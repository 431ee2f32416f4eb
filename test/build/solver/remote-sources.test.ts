// ADD of what servers have.

import { execFileSync } from 'node:child_process'
import { createHash } from 'node:crypto'
import { utimesSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import type { GitStep, HttpStep } from '../../../src/build/graph.js'
import { copy, path, plan } from './plans.js'
import { ran, solverLab } from './solver-lab.js'

const { it, lab } = solverLab()

const http = (url: string, over: Partial<HttpStep> = {}): HttpStep => ({
  kind: 'http',
  name: `ADD ${url}`,
  range: null,
  ignoreCache: false,
  url,
  filename: 'file.txt',
  checksum: null,
  mode: 0o600,
  uid: 0,
  gid: 0,
  ...over,
})

it('a file of a server is fetched again only when it has changed there; its checksum is checked', async (t) => {
  const root = lab.folder('www', { 'file.txt': 'hello\n' })
  const url = `http://127.0.0.1:${await lab.host.call('serve', root)}/file.txt`
  const p = plan([http(url), copy(null, [path(0, 'file.txt')], '/to/')])
  const build = () => lab.build(p, { files: ['to/file.txt'] })
  t.is((await build()).files['to/file.txt'], 'hello\n')
  t.deepEqual((await build()).error, null)
  t.deepEqual(await lab.host.call('served'), ['200 /file.txt', '304 /file.txt'])
  writeFileSync(join(root, 'file.txt'), 'other\n')
  utimesSync(join(root, 'file.txt'), 1, 1)
  t.is((await build()).files['to/file.txt'], 'other\n')
  await lab.host.call('served')

  const checksum = `sha256:${createHash('sha256').update('other\n').digest('hex')}`
  t.is((await lab.build(plan([http(url, { checksum })]))).error, null)
  t.deepEqual(await lab.host.call('served'), [], 'what is known by its checksum is not asked for')
  const wrong = `sha256:${'0'.repeat(64)}`
  t.is(
    (await lab.build(plan([http(url, { checksum: wrong })]))).error?.message,
    `digest mismatch ${checksum}: ${wrong}`,
  )
  for (const filename of ['../out', 'a/b', '..', '', '/etc/out'])
    t.regex((await lab.build(plan([http(url, { filename })]))).error?.message ?? '', /is not a valid file name for/)
  const gone = await lab.build(plan([http(url.replace('file', 'none'))]))
  t.is(gone.error?.message, 'failed to load cache key: invalid response status 404')
})

it('a repository is fetched once for each commit; a directory of it, a tag or a branch can be meant', async (t) => {
  const work = lab.folder('repository', { 'a.txt': 'one\n', 'sub/b.txt': 'b\n' })
  const git = (...args: string[]): string =>
    execFileSync('git', ['-c', 'user.name=t', '-c', 'user.email=t@example.org', ...args], {
      cwd: work,
      encoding: 'utf8',
    })
  git('init', '-q', '-b', 'trunk')
  git('add', '.')
  git('commit', '-qm', 'one')
  git('tag', '-a', 'v1', '-m', 'v1')
  const first = git('rev-parse', 'HEAD').trim()
  git('update-server-info')
  const url = `http://127.0.0.1:${await lab.host.call('serve', work)}/.git`
  const source = (over: Partial<GitStep> = {}): GitStep => ({
    kind: 'git',
    name: 'ADD repository',
    range: null,
    ignoreCache: false,
    url,
    ref: '',
    folder: '',
    keepsGitDir: false,
    checksum: null,
    ...over,
  })
  const build = (over: Partial<GitStep> = {}) =>
    lab.build(plan([source(over), copy(null, [path(0, '')], '/r/')]), { files: ['r/a.txt', 'r/b.txt', 'r/.git/HEAD'] })
  const built = await build()
  t.is(built.error, null)
  t.deepEqual(built.files, { 'r/a.txt': 'one\n', 'r/b.txt': 'ENOENT', 'r/.git/HEAD': 'ENOENT' })
  t.is((await build({ folder: 'sub' })).files['r/b.txt'], 'b\n')
  t.regex((await build({ keepsGitDir: true })).files['r/.git/HEAD']!, /ref:|[0-9a-f]{40}/)
  await lab.host.call('served')
  t.deepEqual(ran(await build()), ['ADD repository'])
  t.false(
    (await lab.host.call('served')).some((r: string) => r.includes('/objects/')),
    'only its references are asked for',
  )

  writeFileSync(join(work, 'a.txt'), 'two\n')
  git('commit', '-qam', 'two')
  git('update-server-info')
  t.is((await build()).files['r/a.txt'], 'two\n')
  t.is((await build({ ref: 'v1' })).files['r/a.txt'], 'one\n')
  t.is((await build({ ref: first })).files['r/a.txt'], 'one\n')
  t.regex(
    (await build({ checksum: first })).error!.message,
    /expected checksum to match [0-9a-f]{40}, got [0-9a-f]{40}/,
  )
  t.regex((await build({ ref: 'nowhere' })).error!.message, /has no reference nowhere/)
})
