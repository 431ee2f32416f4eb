// The question before the deletion of data.
import { once } from 'node:events'
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, utimesSync, writeFileSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { deletionText } from '../../src/cli/volume/confirm-deletion.js'
import type { ClusterVolumeJson } from '../../src/common/api/cluster-volume.js'
import { lastWriteIn } from '../../src/runtime/volume/last-write.js'
import { requireProgram } from '../support/skip.js'
import { CTRL_C, Terminal } from '../support/terminal.js'

const CTRL_D = '\x04'
const NOW = Date.parse('2026-03-01T12:00:00Z')
const HOME = { NodeID: 'n1', Hostname: 'm1' }
const COPY = { ...HOME, State: 'active', Generation: 1, Size: 5e6 }
const volume = (fields: object): ClusterVolumeJson =>
  ({
    ...{ Name: 'shop_db', Labels: { 'com.docker.stack.namespace': 'shop' }, Home: HOME, Services: [] },
    ...{ LastBackup: '2026-03-01T03:00:00Z', Copies: [COPY], ...fields },
  }) as unknown as ClusterVolumeJson

test('the warning has the size, the last write, and the oldest of the last backups', (t) => {
  const LastWrite = { Time: '2026-03-01T11:55:00Z', Complete: true }
  const Copies = [
    { ...COPY, State: 'retired', Size: 1 },
    { ...COPY, FileSystem: { Used: 2e9 }, LastWrite },
  ]
  const group = volume({ Members: ['shop_db', 'shop_files'], Standby: {}, Copies })
  const [db, files] = [volume({}), volume({ Name: 'shop_files', LastBackup: '2026-02-26T03:00:00Z' })]
  t.is(
    deletionText([db, files], group, NOW),
    'shop_db and shop_files on m1: 2GB with the standby and restore points; last written 5 minutes ago. The last backup remains, which is of 3 days ago.',
  )
  t.regex(deletionText([db, { ...files, LastBackup: null }], group, NOW), /There is NO BACKUP of shop_files\.$/)
  t.regex(deletionText([db], group, NOW), /^shop_db on m1: up to 2GB; its group was last written 5 minutes ago\./)
  t.is(
    deletionText([volume({ LastBackup: null })], volume({ Copies: [] }), NOW),
    'shop_db on m1: an unknown size; the time of its last write is unknown. There is NO BACKUP.',
  )
})

test('the last write is that of the newest file, not of a link target, and says if files were left out', async (t) => {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-last-write-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  mkdirSync(`${dir}/data/base`, { recursive: true })
  const future = Math.floor(Date.now() / 1000) + 1000
  for (const [path, seconds] of [
    ['data/base/table', future],
    ['outside', future + 1000],
  ] as const) {
    writeFileSync(join(dir, path), '')
    utimesSync(join(dir, path), seconds, seconds)
  }
  symlinkSync(dir, `${dir}/data/link`)
  t.deepEqual(await lastWriteIn(`${dir}/data`), { timeMs: future * 1000, isComplete: true })
  t.false((await lastWriteIn(`${dir}/data`, 2)).isComplete)
})

/** Runs `shoal` on a terminal, against a daemon that has the volume shop_db. Returns the status, and whether it has deleted. */
async function onTerminal(t: ExecutionContext, line: string, { keys = '', CI = '' }): Promise<[number, boolean]> {
  requireProgram('script')
  const dir = mkdtempSync(join(tmpdir(), 'shoal-deletion-'))
  let hasDeleted = false
  const server = createServer(({ method, url }, response) => {
    const path = url!.replace(/^\/v[\d.]+|\?.*/g, '')
    hasDeleted ||= method === 'DELETE'
    const answers: Record<string, unknown> = {
      '/shoal/volumes': { Volumes: [volume({})] },
      '/shoal/volumes/shop_db': volume({}),
      '/shoal/stacks/shop/project': null,
      '/shoal/stacks/shop/volumes': { Removed: ['shop_db'], Errors: [] },
    }
    response.setHeader('content-type', 'application/json').end(JSON.stringify(path in answers ? answers[path] : []))
  })
  await once(server.listen(join(dir, 's.sock')), 'listening')
  t.teardown(() => {
    server.close().closeAllConnections()
    rmSync(dir, { recursive: true })
  })
  const env = { PATH: process.env.PATH, SHOAL_HOST: `unix://${dir}/s.sock`, DOCKER_CONFIG: '/nonexistent', CI }
  const terminal = new Terminal(line.replace('shoal', resolve('bin/shoal')), { env })
  if (keys) {
    await terminal.shows('Are you sure')
    terminal.type(keys)
  }
  const status = await terminal.end
  t.is(terminal.seen.includes('shop_db on m1: 5MB'), keys !== '', terminal.seen)
  return [status, hasDeleted]
}

const CASES: [line: string, input: { keys?: string; CI?: string }, status: number, hasDeleted: boolean][] = [
  ['shoal stack rm --volumes shop', { keys: 'n\n' }, 1, false],
  ['shoal stack rm --volumes shop', { keys: '\n' }, 1, false],
  ['shoal stack rm --volumes shop', { keys: CTRL_D }, 1, false],
  ['shoal stack rm --volumes shop', { keys: CTRL_C }, 130, false],
  ['shoal stack rm --volumes shop', { keys: 'y\n' }, 0, true],
  ['shoal stack rm --volumes --yes shop', {}, 0, true],
  ['shoal stack rm --volumes shop', { CI: 'true' }, 0, true],
  ["bash -mc 'shoal stack rm --volumes shop & wait $!'", {}, 0, true],
  ['shoal volume rm --cluster shop_db', { keys: 'n\n' }, 1, false],
]
for (const [line, input, ...expected] of CASES)
  test.serial(`${line} with ${JSON.stringify(input)} ${expected[1] ? 'deletes' : 'deletes nothing'}`, async (t) => {
    t.deepEqual(await onTerminal(t, line, input), expected)
  })
