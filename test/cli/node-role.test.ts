// The commands that demote a manager, against a daemon whose Raft member is removed a little later.
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test from 'ava'
import { run } from '../support/run.js'

for (const command of ['demote', 'update --role worker', 'update --role Worker'])
  test(`node ${command} returns when the manager has left Raft`, async (t) => {
    const dir = mkdtempSync(join(tmpdir(), 'shoal-node-role-'))
    let isDemoted = false
    let readsUntilRemoved = 3
    const server = createServer((request, response) => {
      if (request.method === 'POST') isDemoted = true
      else if (isDemoted) readsUntilRemoved--
      const node = {
        ID: 'id2',
        Version: { Index: 1 },
        Spec: { Role: isDemoted ? 'worker' : 'manager' },
        Description: { Hostname: 'm2' },
        ...(readsUntilRemoved > 0 && { ManagerStatus: { Reachability: 'reachable' } }),
      }
      response.setHeader('Content-Type', 'application/json').end(JSON.stringify(node))
    })
    const socket = join(dir, 'api.sock')
    await new Promise<void>((resolve) => server.listen(socket, resolve))
    t.teardown(() => {
      server.close()
      rmSync(dir, { recursive: true, force: true })
    })
    const { status, stderr } = await run('bin/shoal', ['-H', `unix://${socket}`, 'node', ...command.split(' '), 'm2'])
    t.is(status, 0, stderr)
    t.is(readsUntilRemoved, 0)
  })
