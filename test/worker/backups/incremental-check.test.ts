// Backups to a real repository with many snapshots. A script before restic records its calls.
import { randomBytes } from 'node:crypto'
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { BackupRepository, BackupRetention } from '#proto'
import { type Clock, systemClock } from '../../../src/common/index.js'
import { checkedBackup } from '../../../src/worker/backups/checked-backup.js'
import { FULL_CHECK_INTERVAL_MS, FULL_CHECK_SNAPSHOTS_MAX } from '../../../src/worker/backups/options.js'
import { Repository } from '../../../src/worker/backups/repository.js'
import { repositoryFiles } from '../../../src/worker/backups/repository-files.js'
import { createFastRepository } from '../../support/fast-restic-key.js'
import { DAMAGE, repositoryFileList } from '../../support/repository-damage.js'
import { addEarlierBackups } from '../../support/restic-history.js'
import { requireProgram } from '../../support/skip.js'

const BACKUPS = FULL_CHECK_SNAPSHOTS_MAX + 10
const { signal } = new AbortController()

/** Creates a repository whose last backup has checked it in full. */
async function setUp(t: ExecutionContext) {
  t.timeout(300_000)
  const dir = mkdtempSync(join(tmpdir(), 'incremental-check-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const log = join(dir, 'calls')
  writeFileSync(join(dir, 'restic'), `#!/bin/sh\necho "$@" >>${log}\nexec ${requireProgram('restic')} "$@"\n`, {
    mode: 0o755,
  })
  const content = randomBytes(400_000)
  mkdirSync(join(dir, '_data'))
  writeFileSync(join(dir, '_data/unchanged'), content)
  const location = BackupRepository.create({ url: join(dir, 'repository'), password: 'password', host: 'shoal' })
  const filesIn = (type: string): string[] => repositoryFileList(join(location.url, type))

  /** `scans` of the result has the steps that have read all snapshots' trees. */
  const backUp = async ({ nowMs = 0, keep = BACKUPS, bytes = 10, afterSave = (): void => {} } = {}) => {
    writeFileSync(log, '')
    writeFileSync(join(dir, '_data/changed'), randomBytes(bytes))
    const clock = { now: () => nowMs, after: systemClock.after.bind(systemClock) } as Clock
    const host = { clock, cacheDir: join(dir, 'cache'), processDir: join(dir, 'pids'), env: { PATH: dir } }
    const repository = new Repository(host, location, signal)
    const hooks = [afterSave]
    const result = await checkedBackup({ repository, onProgress: () => {} }, async (parent) => {
      const saved = await repository.save(
        { parentDir: dir, name: '_data', parent: parent?.id ?? null, mayMissFiles: false },
        () => {},
      )
      hooks.pop()?.()
      const retention = BackupRetention.create({ keep: keep ? { last: keep } : {}, maxShrinkPercent: 100 })
      return { saved, mode: 'live', retention }
    })
    const scans =
      readFileSync(log, 'utf8')
        .match(/^check|prune/gm)
        ?.join() ?? ''
    return { ...result, repository, scans, count: repository.ownBackups().length }
  }
  await createFastRepository(location.url, location.password)
  await backUp()
  await addEarlierBackups(location, BACKUPS - 2)
  t.is((await backUp({ keep: 0 })).scans, 'check')
  return { dir, content, filesIn, backUp }
}

test('a backup that keeps all others neither checks in full nor prunes', async (t) => {
  const { backUp } = await setUp(t)
  t.like(await backUp({ keep: 0 }), { scans: '', count: BACKUPS + 1 })
})

test('a backup reads the earlier ones only once a day, after growth, or to free space', async (t) => {
  const { dir, backUp } = await setUp(t)
  t.like(await backUp(), { scans: '', warning: '', count: BACKUPS })
  t.is((await backUp({ nowMs: FULL_CHECK_INTERVAL_MS - 1 })).scans, '')
  const nowMs = FULL_CHECK_INTERVAL_MS
  t.is((await backUp({ nowMs })).scans, 'check,prune')
  t.is((await backUp({ nowMs })).scans, 'check', 'the prune has replaced files')
  t.is((await backUp({ nowMs, keep: BACKUPS - 3 })).scans, 'prune')
  t.is((await backUp({ nowMs, keep: BACKUPS - 3, bytes: 50_000 })).scans, 'check,prune')
  DAMAGE.truncate(repositoryFileList(join(dir, 'cache/checks'))[0]!)
  t.like(await backUp({ nowMs }), { scans: 'check,prune', warning: '', count: BACKUPS - 2 }, 'none has expired')
})

for (const [age, type, damage] of [
  ['an old', 'data', 'lose'],
  ['an old', 'data', 'truncate'],
  ['an old', 'index', 'lose'],
  ['an old', 'snapshots', 'corrupt'],
  ['a new', 'data', 'lose'],
  ['a new', 'data', 'truncate'],
] as const)
  test(`between full checks, a backup finds damage to ${age} file in ${type}/: ${damage}`, async (t) => {
    const { content, filesIn, backUp } = await setUp(t)
    const old = filesIn(type)
    const afterSave = (): void =>
      DAMAGE[damage](filesIn(type).find((file) => old.includes(file) === (age === 'an old'))!)
    // Nothing expires, since the retention would read the new backup.
    const { repository, snapshots } = await backUp({ afterSave, bytes: 5000, keep: 2 * BACKUPS })
    t.not(repository.integrity.foundCause, '')
    t.true((await repository.dump(snapshots[0]!.id, '_data')).includes(content))
  })

test('the listing of an S3 target has all pages, or fails', async (t) => {
  const entry = (key: string): string =>
    `<Contents><Key>a+b/${key}</Key><LastModified>then</LastModified><Size>7</Size></Contents>`
  const ids = ['a'.repeat(64), 'b'.repeat(64)]
  const pages: Record<string, string> = {
    'a+b/data/ null': `<IsTruncated>true</IsTruncated><NextContinuationToken>1+/=</NextContinuationToken>${entry(`data/aa/${ids[0]}`)}`,
    'a+b/data/ 1+/=': `<IsTruncated>false</IsTruncated>${entry(`data/bb/${ids[1]}`)}${entry('data/bb/other')}`,
    'a+b/index/ null': '<IsTruncated>true</IsTruncated>',
  }
  const server = createServer((request, response) => {
    const query = new URLSearchParams(request.url!.replace('/bucket?', ''))
    response.setHeader('connection', 'close').end(pages[`${query.get('prefix')} ${query.get('continuation-token')}`])
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const url = `s3:http://127.0.0.1:${(server.address() as AddressInfo).port}/bucket/a+b`
  const files = repositoryFiles(BackupRepository.create({ url }), signal)
  t.deepEqual(
    await files.list('data'),
    ids.map((id) => ({ id, sizeBytes: 7, modified: 'then' })),
  )
  await t.throwsAsync(files.list('index'), { code: 'listingIncomplete' })
})

test('the listing of an S3 target fails if its pages never end', async (t) => {
  const padding = Buffer.alloc(32 * 2 ** 20, ' ')
  let pages = 0
  const server = createServer((_, response) => {
    response.setHeader('connection', 'close')
    response.write(`<IsTruncated>true</IsTruncated><NextContinuationToken>${++pages}</NextContinuationToken>`)
    response.end(padding)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => void server.close())
  const url = `s3:http://127.0.0.1:${(server.address() as AddressInfo).port}/bucket`
  await t.throwsAsync(repositoryFiles(BackupRepository.create({ url }), signal).list('data'), {
    code: 'listingTooLong',
  })
  t.is(pages, 13)
})
