// npm run bench -- backup-growth [--backups 50,500] [--files 1000]: one backup of one changed file, to a directory
// that has so many earlier backups. One of those expires.
// The key is cheap to derive: with a real one, each call of restic takes about 0.5 s more.
import assert from 'node:assert/strict'
import { randomBytes } from 'node:crypto'
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { parseArgs } from 'node:util'
import { BackupRepository, BackupRetention, BackupVolumeOperation } from '../build/proto/shoal.js'
import { systemClock as clock } from '../build/src/common/index.js'
import { backUpVolume } from '../build/src/worker/backups/backup-volume.js'
import { Repository } from '../build/src/worker/backups/repository.js'
import { createFastRepository } from '../build/test/support/fast-restic-key.js'
import { addEarlierBackups } from '../build/test/support/restic-history.js'

const { values } = parseArgs({
  options: {
    backups: { type: 'string', default: '50,500' },
    files: { type: 'string', default: '1000' },
  },
})
const TICK_MS = 10

/** Returns the CPU time and the bytes read so far, of this process and its ended children. */
function usage() {
  const ticks = readFileSync('/proc/self/stat', 'utf8').split(') ')[1].split(' ').slice(11, 15)
  return {
    cpuMs: ticks.reduce((sum, count) => sum + count * TICK_MS, 0),
    readBytes: Number(/rchar: (\d+)/.exec(readFileSync('/proc/self/io', 'utf8'))[1]),
  }
}

async function measure(dir, count) {
  const data = join(dir, '_data')
  mkdirSync(data)
  for (let i = 0; i < values.files; i++) writeFileSync(join(data, `file${i}`), randomBytes(1000))
  const host = { clock, cacheDir: join(dir, 'cache'), processDir: join(dir, 'pids'), env: process.env }
  const location = BackupRepository.create({ url: join(dir, 'repository'), password: 'password', host: 'shoal' })
  const { signal } = new AbortController()
  const engine = {
    volumes: { get: async () => ({ driver: 'local', mountpoint: data }) },
    containers: { list: () => [] },
  }
  const retention = BackupRetention.create({
    keep: { last: count },
    nodeId: 'n1',
    maxShrinkPercent: 50,
  })
  const backUp = async (keep = retention.keep) => {
    writeFileSync(join(data, 'file0'), randomBytes(1000))
    const repository = new Repository(host, location, signal)
    const operation = BackupVolumeOperation.create({ volume: 'db', mode: 'live', retention: { ...retention, keep } })
    const result = await backUpVolume({ engine, clock, repository, signal, onProgress() {} }, operation)
    assert.deepEqual([result.warning, result.dataWarnings], ['', []])
    return repository.ownBackups().length
  }
  await createFastRepository(location.url, location.password)
  await backUp()
  await addEarlierBackups(location, count - 2)
  // This fills restic's cache. It keeps all backups, since the check after a prune would be a full one.
  await backUp({})
  const before = usage()
  assert.equal(await backUp(), count)
  const after = usage()
  const readMb = (after.readBytes - before.readBytes) / 1e6
  console.log(`${count} earlier backups: ${after.cpuMs - before.cpuMs} ms of CPU time, ${readMb.toFixed(0)} MB read`)
}

for (const count of values.backups.split(',').map(Number)) {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-bench-backup-growth-'))
  await measure(dir, count).finally(() => rmSync(dir, { recursive: true }))
}
