// A lab's waits and tables with locked managers, against servers that answer as their daemons do.
import { once } from 'node:events'
import { mkdtempSync, rmSync } from 'node:fs'
import { createServer } from 'node:http'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import test, { type ExecutionContext } from 'ava'
import { systemClock } from '../../src/common/clock.js'
import type { Lab } from '../../src/lab/lab.js'
import { raftLines } from '../../src/lab/status.js'
import { waitForSwarm } from '../../src/lab/swarm.js'

const NAMES = ['m1', 'm2', 'm3']

/** A lab of three managers. */
async function labWith(t: ExecutionContext, locked: readonly string[]): Promise<Lab> {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-lab-locked-'))
  t.teardown(() => rmSync(dir, { recursive: true, force: true }))
  const hosts = NAMES.map((name) => ({ name, role: 'manager', socket: join(dir, name) }))
  const nodes = NAMES.map((ID) => ({ ID, Status: { State: locked.includes(ID) ? 'down' : 'ready' } }))
  for (const { name, socket } of hosts) {
    const Swarm = {
      NodeID: name,
      LocalNodeState: locked.includes(name) ? 'locked' : 'active',
      ControlAvailable: !locked.includes(name),
      Error: locked.length > 1 ? 'The swarm does not have a leader' : '',
    }
    const server = createServer(({ url }, response) => {
      const isRefused = url !== '/info' && locked.includes(name)
      const body = isRefused ? { message: 'Swarm is encrypted' } : url === '/info' ? { Swarm } : nodes
      response.writeHead(isRefused ? 503 : 200, { 'Content-Type': 'application/json' }).end(JSON.stringify(body))
    })
    t.teardown(() => void server.close())
    await once(server.listen(socket), 'listening')
  }
  const states = { isResponsive: () => true, isUp: () => true, isFrozen: () => false }
  return { plan: { hosts }, record: { faults: [] }, clock: systemClock, ...states } as unknown as Lab
}

async function wait(t: ExecutionContext, locked: readonly string[], awaited: string): Promise<void> {
  const lab = await labWith(t, locked)
  await waitForSwarm(
    lab,
    lab.plan.hosts.filter(({ name }) => name === awaited),
  )
}

test('a locked manager is listed with the faults', async (t) => {
  const lines = await raftLines(await labWith(t, ['m3']))
  t.deepEqual(lines.slice(-2), ['FAULT  HOSTS  EFFECT', '-      m3     locked'])
})

test('a locked manager is named with the command that unlocks it, and is not awaited', async (t) => {
  await t.throwsAsync(wait(t, ['m3'], 'm3'), {
    message: /^m3 is locked .*\n.*shoal -H unix:\S+\/m3 swarm unlock$/,
  })
})

test('other locked managers are named only if the quorum needs them', async (t) => {
  await t.notThrowsAsync(wait(t, ['m3'], 'm1'))
  await t.throwsAsync(wait(t, ['m2', 'm3'], 'm1'), { message: /^m2, m3 are locked / })
})
