import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join, resolve } from 'node:path'
import test from 'ava'
import { run } from '../support/run.js'

test('commands whose API an older daemon lacks say so', async (t) => {
  t.timeout(120_000)
  const dir = mkdtempSync(join(tmpdir(), 'shoal-older-'))
  const server = createServer((request, response) => {
    const isKnown = !request.url!.includes('/shoal/')
    response.statusCode = isKnown ? 200 : 404
    response.end(isKnown ? '[]' : '{"message":"page not found"}')
  })
  await once(server.listen(join(dir, 's.sock')), 'listening')
  t.teardown(() => {
    server.close().closeAllConnections()
    rmSync(dir, { recursive: true })
  })
  const env = { PATH: process.env.PATH, SHOAL_HOST: `unix://${dir}/s.sock`, DOCKER_CONFIG: '/nonexistent' }
  for (const command of [
    'status',
    'alert ls',
    'stack logs s',
    'stack rollback s',
    'stack allow s --port 80',
    'audit',
    'swarm upgrade --dry-run 0.8.1',
  ]) {
    const { status, stderr } = await run(resolve('bin/shoal'), command.split(' '), { env })
    t.is(status, 1, command)
    t.regex(stderr, /is older than this command: upgrade it/, command)
  }
})
