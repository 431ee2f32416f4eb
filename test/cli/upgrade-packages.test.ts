// The requests of `shoal swarm upgrade --package`, against a mock of a manager that has the file.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { setImmediate } from 'node:timers/promises'
import test, { type ExecutionContext } from 'ava'
import type { Cli } from '../../src/cli/command.js'
import { startPackageUpgrade } from '../../src/cli/swarm/upgrade-packages.js'
import { ApiError, type CallOptions } from '../../src/common/api/engine-client.js'

/** More nodes than are copied to at a time, with two architectures. */
const STEPS = Array.from({ length: 12 }, (_, i) => ({ NodeID: `n${i}`, Hostname: `w${i}`, Package: `sha256:${i % 2}` }))
const MANUAL_STEP = { NodeID: 'manual', Hostname: 'manual' }

class MockManager {
  /** The copies that have ended, and "start". */
  readonly events: string[] = []
  blockers: string[] = []
  operation: object | null = null
  failingNode = ''

  async get(path: string): Promise<object> {
    if (path === '/shoal/swarm/maintenance') return { Operation: this.operation }
    return {}
  }

  async post(path: string, { body, query }: CallOptions): Promise<object> {
    if (path === '/shoal/swarm/upgrade') {
      if (!(body as { DryRun: boolean }).DryRun) this.events.push('start')
      return { Kind: 'upgrade', Version: '0.5.1', Steps: [MANUAL_STEP, ...STEPS], Blockers: this.blockers }
    }
    await setImmediate()
    if (query?.node === this.failingNode) throw new ApiError('the disk is full', 503)
    this.events.push(`${path} ${query?.node}`)
    return {}
  }
}

/** Runs the command, and returns the manager's events with the command's error, or "". */
async function upgrade(
  t: ExecutionContext,
  fields: Partial<MockManager>,
  DryRun = false,
): Promise<{ events: string[]; error: string }> {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-upgrade-packages-'))
  t.teardown(() => rmSync(dir, { recursive: true }))
  const file = join(dir, 'shoal.deb')
  writeFileSync(file, '!<arch>\ndebian-binary')
  const manager = Object.assign(new MockManager(), fields)
  const cli = { api: async () => manager, out() {} } as unknown as Cli
  const error = await startPackageUpgrade(cli, [file], { Version: undefined, NoRollback: false, DryRun }).then(
    () => '',
    (caught: Error) => caught.message,
  )
  return { events: manager.events, error }
}

test('the upgrade starts when each node has the package of its step', async (t) => {
  const copies = STEPS.map((step) => `/shoal/swarm/packages/${step.Package}/copy ${step.NodeID}`)
  for (const operation of [null, { State: 'paused', Version: '0.5.1' }])
    t.deepEqual(await upgrade(t, { operation }), { events: [...copies, 'start'], error: '' })
})

test('after a failed copy, no other begins and the upgrade does not start', async (t) => {
  const { events, error } = await upgrade(t, { failingNode: 'n0' })
  t.regex(error, /^the disk is full\nNothing was installed/)
  t.deepEqual(
    events.map((event) => event.split(' ').at(-1)),
    ['n1', 'n2', 'n3', 'n4'],
  )
})

test('nothing is copied for a dry run, a blocked upgrade or one in progress', async (t) => {
  t.deepEqual(await upgrade(t, {}, true), { events: [], error: '' })
  t.deepEqual(await upgrade(t, { blockers: ['w1 is down'] }), {
    events: [],
    error: 'the upgrade cannot begin:\n- w1 is down',
  })
  t.deepEqual(await upgrade(t, { operation: { State: 'running', Version: '0.5.1' } }), { events: ['start'], error: '' })
})
