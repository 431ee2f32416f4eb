// How much the daemon reads of an S3 server's error responses.
import { once } from 'node:events'
import { createServer } from 'node:http'
import type { AddressInfo } from 'node:net'
import test from 'ava'
import { BackupRepository } from '#proto'
import { repositoryFiles } from '../../../src/worker/backups/repository-files.js'

test('only the first 64 KiB of an error response are read', async (t) => {
  const server = createServer((request, response) => {
    const padding = ' '.repeat(request.url!.endsWith('/late') ? 64 * 1024 : 0)
    // The response never ends.
    response.writeHead(403).write(`${padding}<Code>AccessDenied</Code>${' '.repeat(128 * 1024)}`)
  })
  await once(server.listen(0, '127.0.0.1'), 'listening')
  t.teardown(() => server.close().closeAllConnections())
  const url = `s3:http://127.0.0.1:${(server.address() as AddressInfo).port}/bucket`
  const files = repositoryFiles(BackupRepository.create({ url }), new AbortController().signal)
  await t.throwsAsync(files.read('early'), { message: /status 403 \(AccessDenied\)/ })
  await t.throwsAsync(files.read('late'), { message: /status 403 \(no code\)/ })
})
