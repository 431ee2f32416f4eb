import { execFile } from 'node:child_process'
import { once } from 'node:events'
import { mkdirSync, writeFileSync } from 'node:fs'
import { createServer, type Socket } from 'node:net'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { promisify } from 'node:util'
import test from 'ava'
import { FileStat, FileSync } from '#proto/buildkit'
import { type IncomingCall, serveCalls } from '../../src/buildkit/wire/call-server.js'
import { sendFiles } from '../../src/buildkit/wire/send-files.js'
import { FOLDER, folder } from './fake-client.js'

const FILES = 100_000
const FILES_IN_FOLDER = 1000
/** Of the receiver: a quarter less is not enough to begin with, and a quarter more would hold what there is to know of all files. */
const HEAP_MB = 32

function* entries(): Generator<FileStat> {
  for (let i = 0; i < FILES; i++) {
    const dir = `folder-${String(Math.floor(i / FILES_IN_FOLDER)).padStart(6, '0')}`
    const entry = (path: string, mode: number, size = 0): FileStat =>
      FileStat.create({ path: Buffer.from(path), mode, size, modified: 1.7e18 })
    if (i % FILES_IN_FOLDER === 0) yield entry(dir, FOLDER)
    yield entry(`${dir}/${'name-'.repeat(12)}${String(i).padStart(6, '0')}`, 0o644, i % 10 === 0 ? 1 : 0)
  }
}

test('files of a context take no memory by their number', async (t) => {
  t.timeout(240_000)
  const dir = folder(t)
  mkdirSync(join(dir, 'into'))
  // They need not lie on a disk for this.
  writeFileSync(join(dir, 'tool'), '#!/bin/sh\ncat > /dev/null\necho {} >&2\n', { mode: 0o755 })
  const server = createServer().listen(join(dir, 'socket'))
  t.teardown(() => server.close())
  const program = fileURLToPath(new URL('receive-many.js', import.meta.url))
  const args = [`--max-old-space-size=${HEAP_MB}`, program, join(dir, 'socket'), join(dir, 'tool'), join(dir, 'into')]
  const receiving = promisify(execFile)(process.execPath, args)
  const [socket] = (await once(server, 'connection')) as [Socket]
  const content = [Buffer.from('x')]
  const files = { entries: entries(), read: (path: string) => (path.endsWith('0') ? content : []) }
  const answer = (call: IncomingCall): Promise<void> => sendFiles(call.as(FileSync.DiffCopy), files, () => {})
  serveCalls(socket, new Map([[FileSync.DiffCopy.path, answer]]))
  t.is((await receiving).stdout, `${FILES / 10}\n`)
})
