// BuildKit's services in front of a solver that copies files and runs nothing, with a client beside it.
import { createHash } from 'node:crypto'
import { setMaxListeners } from 'node:events'
import { cp, mkdir, mkdtemp, writeFile } from 'node:fs/promises'
import { join, posix } from 'node:path'
import type { ExecutionContext } from 'ava'
import {
  type BridgeSolveResponse,
  Control,
  type ControlSolveRequest,
  type ControlSolveResponse,
  LLBBridge,
} from '#proto/buildkit'
import { createFrontend, type Plan, type Solved, type SolveOptions, type Solver } from '../../src/build/index.js'
import { createBuildKit, type Deployer, type SuperviseBuild } from '../../src/buildkit/index.js'
import { ClientConnection } from '../../src/buildkit/wire/connection.js'
import { internal, notFound, nullLogger, systemClock, unlessAborted } from '../../src/common/index.js'
import type { ImageService } from '../../src/runtime/index.js'
import { connection, folder, type SentFile, sendsFiles, serve } from './fake-client.js'

const idOf = (text: string): string => `sha256:${createHash('sha256').update(text).digest('hex')}`

/** Trees are folders; a command only says its own text, and fails or waits where that is "fail" or "wait". */
class CopyingSolver implements Partial<Solver> {
  readonly solved: Plan[] = []
  /** A command waits; its build was aborted. */
  readonly waiting: Promise<void>
  readonly aborted: Promise<void>
  #noteWait = (): void => {}
  #noteAbort = (): void => {}

  constructor(private readonly dir: string) {
    this.waiting = new Promise((resolve) => {
      this.#noteWait = resolve
    })
    this.aborted = new Promise((resolve) => {
      this.#noteAbort = resolve
    })
  }

  async start(): Promise<void> {}
  async stop(): Promise<void> {}
  readonly platforms = async () => [{ os: 'linux', architecture: 'amd64' }]
  readonly usage = async () => []
  readonly prune = async () => []

  solveAll(plans: readonly Plan[], o: SolveOptions): Promise<readonly Solved[]> {
    return Promise.all(plans.map((plan) => this.solve(plan, o)))
  }

  async solve(plan: Plan, o: SolveOptions): Promise<Solved> {
    this.solved.push(plan)
    const trees: string[] = []
    const treeOf = (i: number | null): string => (i === null ? join(this.dir, 'empty') : trees[i]!)
    await mkdir(join(this.dir, 'empty'), { recursive: true })
    for (const [i, step] of plan.steps.entries()) {
      const id = idOf(`${i} ${step.name}`)
      o.progress.start({ id, name: step.name, inputs: [] })
      const tree = await mkdtemp(join(this.dir, 'tree-'))
      trees.push(tree)
      if (step.kind === 'local')
        await o.client.receive({ ...step, includePatterns: [], into: tree, onBytes: () => {}, signal: o.signal })
      if (step.kind === 'http') await writeFile(join(tree, step.filename), o.client.upload(posix.basename(step.url)))
      if (step.kind === 'copy') {
        await cp(treeOf(step.base), tree, { recursive: true })
        for (const item of step.items)
          if (item.type === 'path')
            await cp(join(treeOf(item.from), item.path), join(tree, step.destination, item.unpacks ? item.path : ''), {
              recursive: true,
            })
      }
      if (step.kind === 'run')
        await this.#run(step.args.at(-1)!, id, plan, step.range!, o).catch((caught: Error) => {
          if (!o.signal.aborted) o.progress.end(id, { isCached: false, error: caught.message })
          throw caught
        })
      o.progress.end(id, { isCached: false, error: '' })
    }
    return {
      plan,
      diffIds: plan.steps.map((s) => idOf(s.name)),
      withFiles: (fn) => fn(treeOf(plan.target)),
      release: () => {},
    }
  }

  async #run(
    command: string,
    id: string,
    plan: Plan,
    range: { start: number; end: number },
    o: SolveOptions,
  ): Promise<void> {
    o.progress.log(id, 'stdout', Buffer.from(`${command}\n`))
    if (command === 'wait') {
      this.#noteWait()
      await unlessAborted(new Promise<void>(() => {}), o.signal).finally(() => this.#noteAbort())
    }
    if (command === 'fail')
      throw internal('commandFailed', 'process "fail" did not complete successfully: exit code: 3', {
        exitCode: 3,
        source: { file: plan.file, ranges: [range] },
      })
  }

  /** No name stands for more than one platform here. */
  readonly outputs = { member: async () => null } as unknown as Solver['outputs']

  readonly exportImage: Solver['exportImage'] = async (solved, { names }) =>
    ({ id: idOf(JSON.stringify([solved.plan.config, names])), repoTags: names }) as never
}

export const BASE = 'base:1'

/** Another one with the same `root` is what a daemon is after a restart. */
export async function engine(t: ExecutionContext, root = folder(t)) {
  const solver = new CopyingSolver(root)
  const images = {
    async get(name: string) {
      if (name !== BASE && name !== `docker.io/library/${BASE}`) throw notFound('noSuchImage', `No such image: ${name}`)
      const config = { os: 'linux', architecture: 'amd64', rootfs: { type: 'layers', diff_ids: [] } }
      return { id: idOf(name), config, repoTags: [BASE], repoDigests: [] }
    },
    async describe(name: string) {
      if (name.startsWith('private.test/')) throw internal('noCredentials', 'no basic auth credentials')
      throw notFound('manifestUnknown', `manifest for ${name} not found`)
    },
  } as unknown as ImageService
  const buildkit = createBuildKit(
    {
      root,
      history: join(root, 'history'),
      layerTool: new URL('../../native/shoal-layer', import.meta.url).pathname,
      version: '1.2.3',
      hasContainerdStore: () => true,
      hostGateway: () => '10.0.0.1',
    },
    { frontend: createFrontend(), solver: solver as unknown as Solver, images, clock: systemClock, logger: nullLogger },
  )
  await buildkit.start()
  t.teardown(() => buildkit.stop())
  return { buildkit, solver }
}

export type Engine = Awaited<ReturnType<typeof engine>>

/** A connection by which a client calls the engine. */
export async function caller(
  t: ExecutionContext,
  { buildkit }: Engine,
  deployer?: Deployer,
  supervise?: SuperviseBuild,
): Promise<ClientConnection> {
  const { ours, theirs } = await connection(t)
  buildkit.serve(ours, { deployer, supervise })
  return new ClientConnection(theirs)
}

export interface Call {
  readonly ref: string
  /** Files of context and build file alike. */
  readonly files: readonly SentFile[]
  readonly services?: Parameters<typeof serve>[2]
  readonly exporters?: readonly { readonly type: string; readonly attributes: Record<string, string> }[]
  readonly options?: Record<string, string>
  readonly signal?: AbortSignal
  readonly deployer?: Deployer
  readonly supervise?: SuperviseBuild
  /** Further fields of the request that opens the build. */
  readonly request?: Partial<ControlSolveRequest>
}

export const never: AbortSignal = new AbortController().signal
setMaxListeners(0, never)

/** A build as `docker build` makes one; `solved` is what planning came to, `done` the end. */
export async function startBuild(t: ExecutionContext, on: Engine, call: Call) {
  const { ref, exporters = [{ type: 'moby', attributes: { name: 'app' } }], signal = never } = call
  const { ours, theirs } = await connection(t)
  const files = sendsFiles(() => call.files)
  const services = { FileSync: { DiffCopy: files.DiffCopy }, ...call.services }
  serve(t, theirs, services)
  const methods = { FileSync: ['DiffCopy'], FileSend: ['DiffCopy'], Secrets: ['GetSecret'], Auth: ['Credentials'] }
  const packages = { Secrets: 'moby.buildkit.secrets.v1' } as Record<string, string>
  on.buildkit.attach(
    {
      'x-docker-expose-session-uuid': ref,
      'x-docker-expose-session-grpc-method': Object.keys(services)
        .flatMap((s) =>
          (methods[s as keyof typeof methods] ?? []).map((m) => `/${packages[s] ?? 'moby.filesync.v1'}.${s}/${m}`),
        )
        .join(', '),
    },
    ours,
    call.deployer,
  )
  const client = await caller(t, on, call.deployer, call.supervise)
  const metadata = { 'buildkit-controlapi-buildid': ref }
  const done: Promise<ControlSolveResponse> = client.ask(
    Control.Solve,
    { ref, session: ref, exporters: [...exporters], ...call.request },
    signal,
  )
  done.catch(() => {})
  const bridge = {
    client,
    metadata,
    done,
    session: theirs,
    solve: (options: Record<string, string> = {}, more = {}): Promise<BridgeSolveResponse> =>
      client.ask(
        LLBBridge.Solve,
        { frontend: 'dockerfile.v0', frontendOptions: { ...call.options, ...options }, ...more },
        never,
        metadata,
      ),
    finish: (answer: BridgeSolveResponse) => client.ask(LLBBridge.Return, { result: answer.result }, never, metadata),
  }
  // The build is there when it answers.
  await client.ask(LLBBridge.Ping, {}, never, metadata)
  return bridge
}

export async function build(t: ExecutionContext, on: Engine, call: Call): Promise<Record<string, string>> {
  const started = await startBuild(t, on, call)
  await started.finish(await started.solve())
  return (await started.done).exporterResponse
}
