import { EventEmitter, once } from 'node:events'
import { setImmediate } from 'node:timers/promises'
import test from 'ava'
import {
  Annotations,
  ComposeOptions,
  ContainerSpec,
  FirstHealthCheck,
  HostOptions,
  LifecycleHook,
  Mount,
  MountType,
  Node,
  Task,
  TaskReadiness,
  TaskSpec,
  TaskStatus,
} from '#proto'
import { notFound, nullLogger, SingleFlight, STACK_LABEL, unauthorized } from '../../../src/common/index.js'
import { DependencyStore } from '../../../src/worker/dependencies/index.js'
import { ContainerController, type ControllerModules } from '../../../src/worker/executor/controller.js'
import { TASK_LABEL } from '../../../src/worker/task-label.js'

interface Engine {
  readonly preferLocalImages?: boolean
  readonly isHere?: boolean
  /** What the registry says to a pull. */
  readonly refusal?: string
}

const pulledFor = async (image: string, engine: Engine = {}): Promise<string[]> => {
  const { preferLocalImages = false, isHere = true, refusal = '' } = engine
  const pulled: string[] = []
  const get = async () => {
    if (!isHere) throw notFound('imageNotFound', `No such image: ${image}`)
    return { id: 'sha256:1' }
  }
  const pull = async (name: string) => {
    pulled.push(name)
    if (refusal) throw unauthorized('refused', refusal)
  }
  const controller = new ContainerController(
    Task.create({ id: 't1', spec: TaskSpec.create({ container: ContainerSpec.create({ image }) }) }),
    {
      engine: {
        images: { get, pull },
        containers: { list: () => [], create: async () => {} },
      },
      logger: nullLogger,
      dependencies: new DependencyStore(),
      files: { write: async () => [] },
      preferLocalImages,
      pulls: new SingleFlight(),
      node: async () => Node.create({ id: 'n1' }),
    } as unknown as ControllerModules,
  )
  await controller.prepare(new AbortController().signal)
  return pulled
}

test('a tag is asked for again though the image is here, unless local images are preferred; a digest never is', async (t) => {
  t.deepEqual(await pulledFor('web:1'), ['web:1'])
  t.deepEqual(await pulledFor('web:1', { preferLocalImages: true }), [])
  t.deepEqual(await pulledFor(`web@sha256:${'1'.repeat(64)}`), [])
})

test('a registry that refuses is no matter while the image is here; else the task says what the registry said', async (t) => {
  const refusal = 'unauthorized: authentication required'
  t.deepEqual(await pulledFor('web:1', { refusal }), ['web:1'])
  await t.throwsAsync(pulledFor('web:1', { isHere: false, refusal }), { message: refusal })
})

test('replicas of one specification share a pull, which goes on when the first of them is stopped', async (t) => {
  const signals: AbortSignal[] = []
  const registry = new EventEmitter()
  const pull = async (_: string, { signal }: { signal: AbortSignal }) => {
    signals.push(signal)
    await once(registry, 'done')
  }
  const modules = {
    engine: { images: { get: async () => ({}), pull }, containers: { list: () => [], create: async () => {} } },
    logger: nullLogger,
    dependencies: new DependencyStore(),
    files: { write: async () => [] },
    pulls: new SingleFlight(),
    node: async () => Node.create({ id: 'n1' }),
  } as unknown as ControllerModules
  const spec = TaskSpec.create({ container: ContainerSpec.create({ image: 'web:1' }) })
  const prepare = (id: string, index: number, { signal } = new AbortController()) =>
    new ContainerController(Task.create({ id, serviceId: 's', specVersion: { index }, spec }), modules).prepare(signal)
  const first = new AbortController()
  const stopped = prepare('t1', 1, first)
  const others = [prepare('t2', 1), prepare('t3', 1), prepare('t4', 2)]
  await setImmediate()
  first.abort(new Error('stopped'))
  await t.throwsAsync(stopped, { message: 'stopped' })
  registry.emit('done')
  await Promise.all(others)
  t.deepEqual(
    signals.map((signal) => signal.aborted),
    [false, false],
  )
})

test('start tells a container that became healthy from one that exited first', async (t) => {
  const started = (next: { status: string; health: { status: string } }): Promise<boolean> => {
    const container = {
      id: 'c1',
      config: { Labels: { 'com.docker.swarm.task.id': 't1' } },
      state: { status: 'running', health: { status: 'starting' } },
    }
    const emitter = new EventEmitter()
    const engine = {
      networks: { setSandboxOwner: async () => {} },
      containers: { list: () => [container], get: () => container, start: async () => {} },
      events: {
        async *subscribe() {
          yield (await once(emitter, 'event', { signal: AbortSignal.timeout(30_000) }))[0]
        },
      },
    }
    const controller = new ContainerController(Task.create({ id: 't1' }), { engine } as unknown as ControllerModules)
    // The state changes while the task's status is being saved.
    return controller.start(new AbortController().signal, async () => {
      container.state = next
      emitter.emit('event', { type: 'container', actorId: 'c1' })
    })
  }
  t.true(await started({ status: 'running', health: { status: 'healthy' } }))
  t.false(await started({ status: 'exited', health: { status: 'starting' } }))
})

test("a service whose client was not logged in pulls with the cluster's login", async (t) => {
  const loginFor = async (own: object): Promise<unknown> => {
    let used: unknown
    const pullOptions = { registryAuth: Buffer.from(JSON.stringify(own)).toString('base64url') }
    const spec = TaskSpec.create({ container: ContainerSpec.create({ image: 'web:1', pullOptions }) })
    const pull = async (_: string, { auth }: { auth: unknown }) => {
      used = auth
    }
    await new ContainerController(Task.create({ id: 't1', spec }), {
      engine: { images: { get: async () => ({}), pull }, containers: { list: () => [], create: async () => {} } },
      images: { isBuilt: async () => false, credentials: async () => ({ username: 'cluster' }) },
      logger: nullLogger,
      dependencies: new DependencyStore(),
      files: { write: async () => [] },
      pulls: new SingleFlight(),
      node: async () => Node.create({ id: 'n1' }),
    } as unknown as ControllerModules).prepare(new AbortController().signal)
    return used
  }
  t.deepEqual(await loginFor({ username: 'ann' }), { username: 'ann' })
  for (const own of [{}, { serveraddress: 'a.test' }]) t.deepEqual(await loginFor(own), { username: 'cluster' })
})

test("a successor's container is not created early if that would attach a volume that its predecessor has", async (t) => {
  const isCreated = async (predecessorId: string, volume: { driver: string; options?: object }): Promise<boolean> => {
    let created = false
    const create = async () => {
      created = true
    }
    const mounts = [Mount.create({ type: MountType.VOLUME, source: 'data', target: '/data' })]
    const spec = TaskSpec.create({ container: ContainerSpec.create({ image: 'web:1', mounts }) })
    await new ContainerController(Task.create({ id: 't1', spec, predecessorId }), {
      engine: {
        images: { get: async () => ({}) },
        containers: { list: () => [], create },
        volumes: { get: async () => volume },
      },
      dependencies: new DependencyStore(),
      files: { write: async () => [] },
      preferLocalImages: true,
      pulls: new SingleFlight(),
      node: async () => Node.create({ id: 'n1' }),
    } as unknown as ControllerModules).prepare(new AbortController().signal)
    return created
  }
  t.false(await isCreated('t0', { driver: 'ebs' }))
  t.false(await isCreated('t0', { driver: 'local', options: { device: '/dev/sdb' } }))
  t.true(await isCreated('t0', { driver: 'local' }))
  t.true(await isCreated('', { driver: 'ebs' }))
})

test('a container that ended with its host is told from one that exited by itself', async (t) => {
  const isInterrupted = async (state: object): Promise<boolean> => {
    const container = { id: 'c1', config: { Labels: { 'com.docker.swarm.task.id': 't1' } }, state }
    const engine = {
      networks: { setSandboxOwner: async () => {} },
      containers: { list: () => [container], get: () => container, wait: async () => ({ exitCode: 255, error: '' }) },
      events: { async *subscribe() {} },
    }
    const modules = { engine, files: { remove: async () => {} } } as unknown as ControllerModules
    const exit = await new ContainerController(Task.create({ id: 't1' }), modules).wait(new AbortController().signal)
    return exit.isInterrupted ?? false
  }
  t.true(await isInterrupted({ status: 'exited', isInterrupted: true }))
  t.true(await isInterrupted({ status: 'created' }))
  t.false(await isInterrupted({ status: 'exited' }))
})

test("containers get the network policy of the task's stack before they start, and when they are taken over", async (t) => {
  const calls: string[] = []
  const Labels = { [TASK_LABEL]: 't1', [STACK_LABEL]: 'from-image' }
  const container = { id: 'main', config: { Labels }, state: { status: 'created' } }
  async function* nothing(): AsyncGenerator<never> {}
  const modules = {
    engine: {
      containers: {
        list: () => [container],
        get: () => container,
        create: async () => ({ id: 'init' }),
        attach: async () => ({ output: nothing(), close() {} }),
        secretValues: async () => [],
        start: async (id: string) => calls.push(`start ${id}`),
        wait: async () => ({ exitCode: 0 }),
      },
      events: { subscribe: nothing },
      networks: {
        setSandboxOwner: async (id: string, { stack }: { stack: string }) => calls.push(`${id} in ${stack}`),
        forgetSandboxOwner() {},
      },
    },
    logger: nullLogger,
    dependencies: new DependencyStore(),
    files: { write: async () => [], remove: async () => {} },
    node: async () => Node.create({ id: 'n1' }),
  } as unknown as ControllerModules
  const host = HostOptions.create({ compose: ComposeOptions.create({ preStart: [LifecycleHook.create()] }) })
  const task = Task.create({
    id: 't1',
    serviceAnnotations: { name: 'shop_web', labels: { [STACK_LABEL]: 'shop' } },
    spec: TaskSpec.create({ container: ContainerSpec.create({ image: 'web:1', host }) }),
  })
  const { signal } = new AbortController()
  await new ContainerController(task, modules).start(signal, async () => {})
  t.deepEqual(calls.splice(0), ['main in shop', 'init in shop', 'start init', 'start main'])
  await new ContainerController(task, modules).wait(signal)
  t.deepEqual(calls, ['main in shop'])
})

test('an advisory health check makes its task unready only after it has passed, also with a new daemon', async (t) => {
  const host = HostOptions.create({ compose: ComposeOptions.create() })
  /** Returns the readiness and the first check's result after each health status. */
  const reports = async (
    statuses: string[],
    firstHealthCheck: FirstHealthCheck = FirstHealthCheck.FIRST_CHECK_NONE,
  ) => {
    const state = { status: 'running', health: { status: 'starting', log: [] } }
    const container = { id: 'c1', config: { Labels: { [TASK_LABEL]: 't1' } }, state }
    const exit = Promise.withResolvers<object>()
    const engine = {
      networks: { setSandboxOwner: async () => {} },
      containers: { list: () => [container], get: () => container, wait: () => exit.promise },
      events: {
        async *subscribe() {
          for (const status of statuses) {
            state.health.status = status
            yield { type: 'container', actorId: 'c1', action: `health_status: ${status}` }
          }
          exit.resolve({ exitCode: 0, error: '' })
        },
      },
    }
    const task = Task.create({
      id: 't1',
      hasAdvisoryHealthCheck: true,
      serviceAnnotations: Annotations.create({ labels: { 'shoal.health': 'readiness' } }),
      spec: TaskSpec.create({ container: ContainerSpec.create({ host }) }),
      status: TaskStatus.create({ firstHealthCheck }),
    })
    const modules = { engine, files: { remove: async () => {} } } as unknown as ControllerModules
    const seen: unknown[] = []
    await new ContainerController(task, modules).wait(new AbortController().signal, (readiness, _, firstCheck) => {
      seen.push([readiness, firstCheck])
    })
    return seen
  }
  const { READINESS_OK: READY, READINESS_UNHEALTHY: UNREADY } = TaskReadiness
  const { FIRST_CHECK_PENDING: PENDING, FIRST_CHECK_FAILING: FAILING, FIRST_CHECK_PASSED: PASSED } = FirstHealthCheck
  t.deepEqual(await reports(['unhealthy', 'healthy', 'unhealthy']), [
    [READY, PENDING],
    [READY, FAILING],
    [READY, PASSED],
    [UNREADY, PASSED],
  ])
  t.deepEqual(await reports(['unhealthy'], PASSED), [[UNREADY, PASSED]])
})
