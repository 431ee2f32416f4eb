// The commands that wait, on a virtual clock, against a cluster whose state each test sets.
import test from 'ava'
import { waitForWithdrawal } from '../../src/cli/node/address-withdrawal.js'
import { waitForDrain } from '../../src/cli/node/drain.js'
import { waitForGateways } from '../../src/cli/node/gateway-start.js'
import { Poller } from '../../src/cli/polling.js'
import { type ConvergeOptions, waitForConvergence } from '../../src/cli/service/converge.js'
import { waitForReplacement } from '../../src/cli/service/lifecycle.js'
import { convergeService } from '../../src/cli/stack/fallback/converge.js'
import { StackWatcher } from '../../src/cli/stack/fallback/watch.js'
import { waitForRemovedTasks } from '../../src/cli/stack/removed-tasks.js'
import { waitForRotation } from '../../src/cli/swarm/ca.js'
import { ApiError, type CallOptions } from '../../src/common/api/engine-client.js'
import type { Service, ServiceSpec, Task } from '../../src/compose/stack/index.js'
import { FakeClock } from '../manager/support/fake-clock.js'

type ImageTask = Task & { readonly image: string }

const EXIT = 'task: non-zero exit (1)'
const JOB = { ReplicatedJob: { TotalCompletions: 1 } }
const NEVER = 'still waiting'

const service = (Image: string, spec: Partial<ServiceSpec> = {}, more: object = {}): Service => ({
  ID: 'web',
  Version: { Index: 1 },
  Spec: {
    Name: 'web',
    Labels: {},
    Mode: { Replicated: { Replicas: 1 } },
    TaskTemplate: { ContainerSpec: { Image } },
    ...spec,
  },
  ...more,
})

class Cluster {
  readonly clock = new FakeClock()
  readonly lines: string[] = []
  readonly cli = { out: (line: string): void => void this.lines.push(line.trimEnd()) }
  readonly poller = new Poller({ get: (path, query) => this.#get(path, query) }, this.cli.out, this.clock)
  readonly down = new Set<string>()
  isRotating = true
  /** The nodes that trust only the new root. */
  readonly rotated = new Set<string>()
  services: Service[]
  tasks: ImageTask[] = []
  /** A callback that runs before each request is answered. */
  onRequest: (path: string) => unknown = () => {}
  #created = 0

  constructor(...services: Service[]) {
    this.services = services
  }

  add(image: string, State: string, more: Partial<Task> & { readonly Err?: string } = {}): void {
    const hasEnded = State === 'failed' || State === 'shutdown'
    this.tasks.push({
      ID: `task${++this.#created}`,
      ServiceID: 'web',
      Slot: 1,
      NodeID: 'w1',
      CreatedAt: new Date(this.clock.now() + this.#created).toISOString(),
      DesiredState: hasEnded ? 'shutdown' : 'running',
      Status: { State, Err: State === 'failed' ? EXIT : more.Err },
      image,
      ...more,
    })
  }

  /** Changes the state of the newest task. */
  set(State: string): void {
    const { image, ID, Slot, NodeID, JobIteration } = this.tasks.pop()!
    this.add(image, State, { ID, Slot, NodeID, JobIteration })
  }

  /** Follows a wait. The function that is returned advances the time, and gives the outcome so far. */
  follow(wait: Promise<unknown>): (seconds: number) => Promise<string> {
    let outcome = NEVER
    wait.then(
      (result) => {
        outcome = `ok${result ? `: ${result}` : ''}`
      },
      (e: Error) => {
        outcome = e.message
      },
    )
    return (seconds) => this.clock.advance(seconds * 1000).then(() => outcome)
  }

  converge(options: ConvergeOptions = {}): (seconds: number) => Promise<string> {
    return this.follow(waitForConvergence(this.poller, this.cli, 'web', options))
  }

  watcher(): StackWatcher {
    return new StackWatcher(this.poller, 's', Number.POSITIVE_INFINITY, this)
  }

  deploy(watch = this.watcher(), step: 'update' | 'keep' = 'update'): (seconds: number) => Promise<string> {
    const progress = { report: (_: string, text: string): void => void this.lines.push(text) }
    return this.follow(convergeService({ watch, progress }, { do: step, spec: this.services[0]!.Spec }))
  }

  async #get<T>(path: string, query: CallOptions['query']): Promise<T> {
    await this.onRequest(path)
    const filters = (query?.filters ?? {}) as Record<string, string[] | undefined>
    const image = this.services[0]?.Spec.TaskTemplate.ContainerSpec.Image
    const nodes = ['w1', 'w2'].map((ID) => ({
      ID,
      Spec: { Availability: 'drain' },
      Description: {
        Hostname: ID,
        TLSInfo: {
          CertIssuerPublicKey: 'old',
          TrustRoot: this.rotated.has(ID) ? 'new' : this.down.has(ID) ? 'old' : 'old new',
        },
      },
      Status: { State: this.down.has(ID) ? 'down' : 'ready' },
    }))
    const answers: Record<string, unknown> = {
      '/tasks': this.tasks.filter(
        (t) => (!filters['_up-to-date'] || t.image === image) && (!filters.node || filters.node[0] === t.NodeID),
      ),
      '/services': this.services,
      '/services/web': this.services[0],
      '/nodes': nodes,
      '/nodes/w1': nodes[0],
      '/swarm': {
        RootRotationInProgress: this.isRotating,
        TLSInfo: { CertIssuerPublicKey: 'old', TrustRoot: this.isRotating ? 'old' : 'new' },
      },
    }
    return structuredClone(answers[path]) as T
  }
}

test('a service that is updated during a poll for another one is not judged by that poll', async (t) => {
  const cluster = new Cluster(service('good'))
  cluster.add('good', 'running')
  const watch = cluster.watcher()
  let after = (_: number): Promise<string> => Promise.resolve('not deployed')
  cluster.onRequest = (path) => {
    if (path !== '/services') return
    cluster.onRequest = () => {}
    cluster.services = [service('bad')]
    after = cluster.deploy(watch)
  }
  await cluster.follow(watch.until('web', { isNew: false, isMet: () => true }))(1)
  t.is(await after(10), NEVER)
  cluster.services = [service('bad', {}, { UpdateStatus: { State: 'paused', Message: 'update paused' } })]
  t.is(await after(1), 'service web: update paused')
})

test('a deploy is judged neither by the failures nor by the completion of an earlier, identical spec', async (t) => {
  const TaskTemplate = { ContainerSpec: { Image: 'a' }, RestartPolicy: { Condition: 'on-failure' } }
  for (const earlier of [['failed', 'failed', 'failed'], ['complete']]) {
    const cluster = new Cluster(service('a', { TaskTemplate }))
    for (const state of earlier) cluster.add('a', state)
    cluster.add('b', 'failed')
    const after = cluster.deploy()
    t.is(await after(10), NEVER)
    cluster.add('a', 'running')
    t.is(await after(6), 'ok: running')
  }
})

test('an unchanged service in a crash loop fails the deploy, also if a task happens to run', async (t) => {
  const cluster = new Cluster(service('a'))
  for (const state of ['failed', 'failed', 'running']) cluster.add('a', state)
  const after = cluster.deploy(undefined, 'keep')
  t.is(await after(2), NEVER)
  cluster.set('failed')
  cluster.add('a', 'ready')
  t.is(await after(1), `service web: ${EXIT}`)
})

test('tasks that keep exiting with status 0 fail a deploy', async (t) => {
  const cluster = new Cluster(service('a'))
  for (const state of ['complete', 'complete', 'complete', 'ready']) cluster.add('a', state)
  t.is(await cluster.deploy()(1), 'service web: task: exited with status 0')
})

test('a deploy fails if another update replaces its own, and does not wait for a stopped service', async (t) => {
  const cluster = new Cluster(service('mine'))
  const after = cluster.deploy()
  await after(1)
  cluster.services = [service('theirs')]
  cluster.add('theirs', 'running')
  t.is(await after(1), 'service web: another update has replaced this one')
  t.is(await new Cluster(service('a', {}, { Halt: { All: true, Places: [] } })).deploy()(1), 'ok: stopped')
})

test('a global service does not wait for a node that it has left, but for one with an outdated task', async (t) => {
  const cluster = new Cluster(service('a', { Mode: { Global: {} } }))
  cluster.add('a', 'running')
  cluster.add('a', 'running', { NodeID: 'w2', DesiredState: 'shutdown' })
  t.is(await cluster.deploy()(1), 'ok: running')
  cluster.add('b', 'running', { NodeID: 'w3' })
  t.is(await cluster.deploy()(10), NEVER)
})

test('a job is judged by its present run, to its end, and may be retried on another node', async (t) => {
  const cluster = new Cluster(service('a', { Mode: JOB }, { JobStatus: { JobIteration: { Index: 1 } } }))
  const run = { Slot: undefined, JobIteration: { Index: 1 } }
  cluster.add('a', 'complete', { Slot: undefined })
  cluster.add('a', 'failed', run)
  cluster.add('a', 'running', { ...run, NodeID: 'w2' })
  const [updated, deployed] = [cluster.converge(), cluster.deploy()]
  t.deepEqual([await updated(20), await deployed(0)], [NEVER, NEVER])
  cluster.set('failed')
  t.deepEqual([await updated(3), await deployed(0)], [`service web: ${EXIT}`, `service web: ${EXIT}`])
})

test('a run of a scheduled job that a command has started decides its result', async (t) => {
  const job = (Result: string): Service =>
    service('a', { Mode: JOB, Schedule: { Cron: '@daily' } }, { JobStatus: { Runs: [{ Result }] } })
  const cluster = new Cluster(job('running'))
  const after = cluster.converge({ startsRun: true })
  t.is(await after(1), NEVER)
  cluster.services = [job('failed')]
  t.regex(await after(1), /the run ended as failed/)
  t.is(await cluster.converge()(1), 'ok')
})

test('a completed rollback is a success if it was asked for, and a failure of an update', async (t) => {
  const cluster = new Cluster(service('a', {}, { UpdateStatus: { State: 'rollback_completed', Message: 'done' } }))
  cluster.add('a', 'running')
  t.is(await cluster.converge({ acceptsRollback: true })(6), 'ok')
  t.is(await cluster.converge()(6), 'service rolled back: done')
})

test('a service command says why it waits, and ends only if a node stays down', async (t) => {
  const cluster = new Cluster(service('a'))
  cluster.add('a', 'starting')
  const after = cluster.converge()
  await after(4)
  cluster.set('failed')
  cluster.add('a', 'ready')
  await after(1)
  cluster.tasks.pop()
  cluster.add('a', 'pending', { NodeID: undefined, Err: 'no suitable node' })
  t.is(await after(40), NEVER)
  t.deepEqual(cluster.lines.slice(1), [
    'service web: 1 task is starting, or waiting for the health check',
    `service web: ${EXIT}`,
    'service web: no suitable node',
  ])
  cluster.down.add('w1')
  t.regex(await after(1), /^service web: no suitable node; node w1 is down/)
})

test('a scale-down waits for its tasks to stop, unless their node is down', async (t) => {
  const cluster = new Cluster(service('a', { Mode: { Replicated: { Replicas: 0 } } }))
  cluster.add('a', 'running', { DesiredState: 'remove' })
  const after = cluster.converge()
  t.is(await after(8), NEVER)
  t.is(cluster.lines.at(-1), 'service web: waiting for 1 task to stop')
  cluster.down.add('w1')
  t.is(await after(1), 'ok')
})

test('a wait outlasts an election, and ends when the daemon does not answer', async (t) => {
  const cluster = new Cluster(service('a'))
  cluster.add('a', 'running')
  cluster.onRequest = () => Promise.reject(new ApiError('no leader', 503))
  const after = cluster.converge()
  t.is(await after(20), NEVER)
  t.deepEqual(cluster.lines, ['waiting for the managers: no leader'])
  cluster.onRequest = () => {}
  t.is(await after(10), 'ok')
  cluster.onRequest = () => new Promise(() => {})
  t.regex(await cluster.converge()(61), /has not answered for 60 s\nthe result is unknown/)
})

test('the restart of one task fails if the new one exits at once, or its node is down', async (t) => {
  const cluster = new Cluster(service('a'))
  const restart = () => cluster.follow(waitForReplacement(cluster.poller, cluster.cli, 'web.1', new Set()))
  cluster.add('a', 'running')
  const after = restart()
  t.is(await after(2), NEVER)
  cluster.set('failed')
  t.is(await after(3), `web.1 is not running: ${EXIT}`)
  cluster.add('a', 'pending', { NodeID: undefined })
  cluster.down.add('w1')
  t.regex(await restart()(31), /node w1 is down/)
})

test('stack rm names the nodes that it waits for, and does not wait for one that is down', async (t) => {
  const cluster = new Cluster()
  cluster.add('a', 'running')
  cluster.add('a', 'running', { NodeID: 'w2' })
  cluster.down.add('w1')
  const after = cluster.follow(waitForRemovedTasks(cluster.poller, 's'))
  t.is(await after(5), NEVER)
  t.deepEqual(cluster.lines, ['waiting for 1 task of stack s to stop on w2'])
  cluster.tasks.pop()
  t.regex(await after(1), /^ok: node w1 is down: 1 task of removed services may still run there/)
})

test('a drain names its tasks, ends if their only other node is down, and warns of tasks that run nowhere', async (t) => {
  const cluster = new Cluster(service('a'))
  cluster.add('a', 'pending', { NodeID: undefined, Err: 'no suitable node' })
  cluster.add('a', 'running')
  cluster.down.add('w2')
  const drain = () => cluster.follow(waitForDrain(cluster.poller, cluster.cli, 'w1'))
  t.regex(await drain()(31), /^1 task remaining on the node: web\.1; no replacement can run, and node w2 is down/)
  const after = drain()
  await after(1)
  cluster.set('shutdown')
  t.is(await after(1), 'ok')
  t.regex(cluster.lines.at(-2)!, /no running replacement: no suitable node$/)
})

test('a drain waits for the TTL of a gateway, and ends if the address job keeps failing', async (t) => {
  const cluster = new Cluster()
  const node = { NodeID: 'w1', AddressState: 'withdrawal failed' }
  const poller = new Poller({ get: async <T>() => ({ Nodes: [node] }) as T }, cluster.cli.out, cluster.clock)
  const wait = (nodeId = 'w1') => cluster.follow(waitForWithdrawal(poller, cluster.cli, nodeId))
  t.is(await wait('w2')(1), 'ok')
  t.regex(await wait()(61), /clients still use its address/)
  node.AddressState = 'expiring'
  const after = wait()
  t.is(await after(90), NEVER)
  node.AddressState = 'withdrawn'
  t.is(await after(1), 'ok')
  node.AddressState = 'published'
  t.is(await wait()(1), 'ok')
  t.regex(cluster.lines.at(-1)!, /^WARNING: .* stays published/)
})

test('node add waits until the gateways of its nodes serve, and warns about one that does not', async (t) => {
  const cluster = new Cluster()
  const Nodes = ['m1', 'm2', 'm3'].map((id) => ({ NodeID: id, Hostname: id, State: 'starting', Error: '' }))
  const poller = new Poller({ get: async <T>() => ({ Nodes }) as T }, cluster.cli.out, cluster.clock)
  const wait = (...nodeIds: string[]) => cluster.follow(waitForGateways(poller, nodeIds))
  t.is(await wait('w1')(0), 'ok')
  const after = wait('m2', 'm3')
  Nodes[1]!.State = 'serving'
  t.is(await after(20), NEVER)
  Nodes[2]!.State = 'serving'
  t.is(await after(1), 'ok')
  t.deepEqual(cluster.lines, ['waiting for the gateway on m3'])
  t.is(await wait('m1')(61), 'ok')
  t.regex(cluster.lines.at(-1)!, /^WARNING: the gateway on m1 does not serve yet\. /)
  Object.assign(Nodes[0]!, { State: 'failed', Error: 'port 80 is in use' })
  t.is(await wait('m1')(6), 'ok')
  t.regex(cluster.lines.at(-1)!, /^WARNING: the gateway on m1 does not serve yet: port 80 is in use\. /)
})

test('a rotation of the CA names a node that is down, and stops waiting for it', async (t) => {
  const cluster = new Cluster()
  cluster.down.add('w2')
  t.regex(await cluster.follow(waitForRotation(cluster.poller, false))(31), /not complete, because node w2 is down/)
  t.regex(cluster.lines.at(-1)!, /TLS certificates: {2}1\/2 nodes\n.*\n {2}waiting for w2 \(down\)$/)
})

test('a complete rotation is followed until the nodes have dropped the old root', async (t) => {
  const cluster = new Cluster()
  cluster.isRotating = false
  cluster.rotated.add('w1')
  const follow = () => cluster.follow(waitForRotation(cluster.poller, true))
  t.is(await follow()(31), 'ok: new')
  t.regex(cluster.lines.at(-1)!, /^WARNING: the old root CA is still trusted by w2/)
  const after = follow()
  t.is(await after(10), NEVER)
  cluster.rotated.add('w2')
  t.is(await after(1), 'ok: new')
})
