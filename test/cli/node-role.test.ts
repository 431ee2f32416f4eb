// The commands that demote managers, against a daemon on m1 that removes each Raft member a little later.
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { run } from '../support/run.js'

/** Runs `shoal node`, and returns what happened to the nodes until it exited. */
async function history(t: ExecutionContext, command: string): Promise<string[]> {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-node-role-'))
  const happened: string[] = []
  const readsUntilRemoved = new Map<string, number>()
  const answer = (method: string, id: string | undefined): object => {
    if (!id) return { Swarm: { NodeID: 'm1' } }
    const left = readsUntilRemoved.get(id)
    if (method === 'POST') {
      happened.push(`${id} demoted`)
      readsUntilRemoved.set(id, 3)
    } else if (left) readsUntilRemoved.set(id, left - 1)
    if (left === 1) happened.push(`${id} removed`)
    return {
      ID: id,
      Version: { Index: 1 },
      Spec: { Role: left === undefined ? 'manager' : 'worker' },
      Description: { Hostname: id },
      ...(readsUntilRemoved.get(id) !== 0 && { ManagerStatus: { Reachability: 'reachable' } }),
    }
  }
  const server = createServer(({ method, url }, response) => {
    const body = url!.includes('/dependent-domains')
      ? { Domains: [] }
      : answer(method!, /\/nodes\/(\w+)/.exec(url!)?.[1])
    response.setHeader('Content-Type', 'application/json').end(JSON.stringify(body))
  })
  const socket = join(dir, 'api.sock')
  await new Promise<void>((resolve) => server.listen(socket, resolve))
  t.teardown(() => {
    server.close()
    rmSync(dir, { recursive: true, force: true })
  })
  const { status, stderr } = await run('bin/shoal', ['-H', `unix://${socket}`, 'node', ...command.split(' ')])
  t.is(status, 0, stderr)
  return happened
}

for (const command of ['demote', 'update --role worker', 'update --role Worker'])
  test(`node ${command} returns when the manager has left Raft`, async (t) => {
    t.deepEqual(await history(t, `${command} m2`), ['m2 demoted', 'm2 removed'])
  })

test('the manager in use is demoted when the others have left Raft', async (t) => {
  t.deepEqual(await history(t, 'demote m1 m2'), ['m2 demoted', 'm2 removed', 'm1 demoted', 'm1 removed'])
})
