// An engine with a solver, in a process and a network namespace of its own, driven over IPC: the tests' side is solver-lab.ts.
import { execFileSync } from 'node:child_process'
import { createReadStream } from 'node:fs'
import {
  copyFile,
  lstat,
  mkdir,
  readdir,
  readFile,
  readlink,
  rm,
  stat,
  symlink,
  utimes,
  writeFile,
} from 'node:fs/promises'
import { createServer } from 'node:http'
import { type AddressInfo, connect } from 'node:net'
import { join } from 'node:path'
import { Readable } from 'node:stream'
import { buffer } from 'node:stream/consumers'
import { NetworkPolicy } from '#proto'
import type { BuildClient, CachedCopy, ContentStore } from '../../../src/build/client.js'
import type { Plan } from '../../../src/build/graph.js'
import type { BuildProgress } from '../../../src/build/progress.js'
import {
  type BuildScope,
  type CacheSource,
  createSolver,
  type ImageExport,
  type ImageFormat,
  type PruneOptions,
  type Solved,
  type Solver,
} from '../../../src/build/solver/index.js'
import { createLogger, ShoalError, systemClock, systemRng } from '../../../src/common/index.js'
import type { Engine } from '../../../src/engine/index.js'
import { type LocalImageService, parsePlatform } from '../../../src/runtime/index.js'
import { wholeEngine } from '../../engine/support/whole-engine.js'

/** What a test's client has: plain data, since it comes over IPC. */
export interface ClientData {
  readonly sharedKey?: string
  readonly folders?: Readonly<Record<string, string>>
  readonly secrets?: Readonly<Record<string, string>>
  /** Path of an agent's socket, by id. */
  readonly agents?: Readonly<Record<string, string>>
  readonly uploads?: Readonly<Record<string, string>>
}

/** The limits of a deployer's build. */
export type ScopeData = Pick<BuildScope, 'stack'> &
  Partial<Pick<BuildScope, 'memoryBytes' | 'sharedMemoryBytes' | 'diskBytes'>>

const DEFAULT_SCOPE = {
  memoryBytes: 2 ** 28,
  sharedMemoryBytes: 2 ** 28,
  nanoCpus: 1e9,
  diskBytes: 2 ** 28,
  mayUseLocalImage: async () => true,
}

export interface Vertex {
  readonly name: string
  isCached: boolean
  error: string
  log: string
  statuses: string[]
  /** How long it took; while it runs, when it began. */
  ms: number
}

export interface BuildOutcome {
  readonly vertices: readonly Vertex[]
  readonly image: string | null
  readonly error: { readonly code: string; readonly message: string; readonly fields: Record<string, unknown> } | null
}

let engine!: Engine
let images!: LocalImageService
let solver!: Solver
const served: string[] = []
const building = new Map<string, AbortController>()
/** Everything that commands print, and who waits for some of it. */
let said = ''
let onSaid = (): void => {}

async function open(options: { readonly root: string; readonly cgroupParent: string }): Promise<void> {
  const modules = { clock: systemClock, rng: systemRng, logger: createLogger('warn') }
  ;({ engine, images } = await wholeEngine({ ...options, instance: 'slvt' }, modules))
  solver = createSolver({}, { ...modules, engine, images })
  await solver.start()
}

/** Times lose some of their digits on the way. */
const isNear = (a: { readonly mtimeMs: number }, b: { readonly mtimeMs: number }): boolean =>
  Math.abs(a.mtimeMs - b.mtimeMs) < 0.01

/** As a client's files come: what is the same stays, what is gone goes. */
async function mirror(from: string, into: string, onBytes: (n: number) => void): Promise<void> {
  const wanted = new Set(await readdir(from))
  for (const name of await readdir(into)) if (!wanted.has(name)) await rm(join(into, name), { recursive: true })
  for (const name of wanted) {
    const [source, target] = [join(from, name), join(into, name)]
    const stats = await lstat(source)
    const there = await lstat(target).catch(() => null)
    if (stats.isDirectory()) {
      if (there && !there.isDirectory()) await rm(target)
      if (!there?.isDirectory()) await mkdir(target, stats.mode & 0o777)
      await mirror(source, target, onBytes)
    } else if (stats.isSymbolicLink()) {
      if (there && (!there.isSymbolicLink() || (await readlink(target)) !== (await readlink(source))))
        await rm(target, { recursive: true })
      if (!(await lstat(target).catch(() => null))) await symlink(await readlink(source), target)
    } else {
      const isSame = there?.isFile() && there.size === stats.size && isNear(there, stats) && there.mode === stats.mode
      if (isSame) continue
      await rm(target, { recursive: true, force: true })
      await copyFile(source, target)
      onBytes(stats.size)
    }
    const isTimed = stats.isSymbolicLink() || isNear(await lstat(target), stats)
    if (!isTimed) await utimes(target, stats.atimeMs / 1000, stats.mtimeMs / 1000)
  }
}

/** Names, kinds, sizes and times of all that is in a folder. */
async function listed(folder: string): Promise<string> {
  const names = (await readdir(folder, { recursive: true })).sort()
  const all = names.map(async (name) => {
    const { mode, size, mtimeMs } = await lstat(join(folder, name))
    return [name, mode, size, mtimeMs]
  })
  return JSON.stringify(await Promise.all(all))
}

async function update(from: string, copy: CachedCopy, onBytes: (n: number) => void): Promise<boolean> {
  const list = await listed(from)
  if (copy.before !== null && (await readFile(copy.before, 'utf8')) === list) return false
  const place = await copy.open()
  await mirror(from, place.into, onBytes)
  await writeFile(place.list!, list)
  return true
}

/** Blobs by their digests in a folder, as a client's image layout has them. */
function folderStore(folder: string): ContentStore {
  const place = (digest: string): string => join(folder, digest.replace(':', '-'))
  return {
    read: (digest) => createReadStream(place(digest)),
    write: async ({ digest }, content) => {
      await mkdir(folder, { recursive: true })
      await writeFile(place(digest), content())
    },
  }
}

function clientOf(data: ClientData): BuildClient {
  return {
    sharedKey: data.sharedKey ?? 'test',
    receive: ({ folder, into, onBytes }) => mirror(data.folders![folder]!, into, onBytes),
    update: (copy, { folder, onBytes }) => update(data.folders![folder]!, copy, onBytes),
    upload: (id) => createReadStream(data.uploads![id]!),
    credentials: async () => null,
    secret: async (id) => (data.secrets?.[id] === undefined ? null : Buffer.from(data.secrets[id])),
    hasAgent: async (id) => data.agents?.[id] !== undefined,
    agent: (id) => {
      const socket = connect(data.agents![id]!)
      return { input: socket, output: socket }
    },
    sendTree: async () => {},
    sendFile: async () => {},
    contentStore: (name) => folderStore(name.replace(/^local:/, '')),
  }
}

function record(vertices: Map<string, Vertex>, killAt = Number.POSITIVE_INFINITY): BuildProgress {
  let told = 0
  const tell = (): void => {
    if (++told >= killAt) process.kill(process.pid, 'SIGKILL')
  }
  return {
    start: ({ id, name }) => {
      tell()
      if (!vertices.has(id))
        vertices.set(id, { name, isCached: false, error: '', log: '', statuses: [], ms: performance.now() })
    },
    end: (id, { isCached, error }) => {
      tell()
      Object.assign(vertices.get(id)!, { isCached, error, ms: performance.now() - vertices.get(id)!.ms })
    },
    status: (id, s) => void (s.isDone && vertices.get(id)!.statuses.push(s.id)),
    log: (id, _stream, data) => {
      const text = Buffer.from(data).toString('utf8')
      vertices.get(id)!.log += text
      said += text
      tell()
      onSaid()
    },
    warn: () => {},
  }
}

/** `image` null: nothing is exported. `files`: paths of the result that are read. */
async function build(
  plan: Plan,
  o: {
    readonly id?: string
    readonly client?: ClientData
    readonly image?: ImageExport | null
    readonly files?: readonly string[]
    readonly cacheFrom?: readonly (string | CacheSource)[]
    /** This process dies when so many events were told. */
    readonly killAt?: number
    readonly scope?: ScopeData
  },
): Promise<BuildOutcome & { readonly files: Record<string, string> }> {
  const vertices = new Map<string, Vertex>()
  const progress = record(vertices, o.killAt)
  const stop = new AbortController()
  if (o.id) building.set(o.id, stop)
  let solved: Solved | null = null
  const files: Record<string, string> = {}
  try {
    solved = await solver.solve(plan, {
      client: clientOf(o.client ?? {}),
      progress,
      signal: stop.signal,
      scope: o.scope && { ...DEFAULT_SCOPE, ...o.scope },
      cacheFrom: (o.cacheFrom ?? []).map((from) => (typeof from === 'string' ? { type: 'registry', from } : from)),
    })
    await solved.withFiles(async (root) => {
      for (const path of o.files ?? [])
        files[path] = await readFile(join(root, path), 'utf8').catch((e: NodeJS.ErrnoException) => e.code!)
    })
    const image = o.image ? await solver.exportImage(solved, o.image, progress) : null
    return { vertices: [...vertices.values()], image: image?.id ?? null, error: null, files }
  } catch (caught) {
    const { code, message, fields } = ShoalError.from(caught)
    return { vertices: [...vertices.values()], image: null, error: { code, message, fields }, files }
  } finally {
    solved?.release()
  }
}

export interface WriteRequest {
  readonly client?: ClientData
  /** SOURCE_DATE_EPOCH with `rewrite-timestamp=true`. */
  readonly epoch?: number
  readonly compression?: ImageFormat['compression']
  /** A directory for the steps' cache. */
  readonly cacheTo?: string
}

/** One image of all plans, as an archive; and their cache. */
async function write(
  plans: readonly Plan[],
  o: WriteRequest,
): Promise<{ readonly id: string; readonly tar: string; readonly cache: string | null }> {
  const signal = new AbortController().signal
  const onStatus = (): void => {}
  const options = { client: clientOf(o.client ?? {}), progress: record(new Map()), signal, cacheFrom: [] }
  const solved = await solver.solveAll(plans, options)
  const { outputs } = solver
  const { epoch, compression = 'gzip' } = o
  const clamped = await Promise.all(
    solved.map((s) => (epoch === undefined ? { ...s, release: () => {} } : outputs.clamp(s, epoch, true))),
  )
  const common = { compression, isForced: false, hasOciTypes: true }
  const annotations = { index: {}, indexDescriptor: {}, manifest: {}, manifestDescriptor: {} }
  const format = { ...common, hasInlineCache: false, isIndex: false, annotations }
  const members = clamped.map((s) => ({ solved: s, platform: s.plan.platform, attest: null }))
  const image = await outputs.write(members, { format, names: [], onStatus, signal })
  const tar = await buffer(outputs.archive(image, { names: ['docker.io/library/written:1'], isDocker: false }))
  const cache = o.cacheTo
    ? await outputs.writeCache(solved, { format: { ...common, isMax: true, isManifest: true }, onStatus, signal })
    : null
  for (const part of cache?.parts ?? []) await folderStore(o.cacheTo!).write(part, () => outputs.read(part))
  await cache?.release()
  await image.release()
  for (const s of [...clamped, ...solved]) s.release()
  return { id: image.id, tar: tar.toString('base64'), cache: cache?.top.digest ?? null }
}

const calls: Record<string, (...args: never[]) => unknown> = {
  open,
  build,
  write,
  /** All that a name stands for, by their digests. */
  partsOf: (name: string) => images.store.find(name)?.reference?.parts ?? [],
  cancel: (id: string) => building.get(id)?.abort(new Error('cancelled')),
  untilSaid: (text: string) =>
    new Promise<void>((resolve) => {
      onSaid = () => {
        if (said.includes(text)) resolve()
      }
      onSaid()
    }),
  applyPolicy: async (policy: Partial<NetworkPolicy>) => {
    await engine.networks.clusterJoined({ nodeId: 'n1', dataPathAddress: '127.0.0.1' })
    await engine.networks.applyNetworkPolicy(NetworkPolicy.create(policy))
  },
  /** Gives this namespace's loopback device another address. */
  addAddress: (address: string) => void execFileSync('ip', ['address', 'add', `${address}/32`, 'dev', 'lo']),
  /** Files of a directory over HTTP, in this namespace; resolves with the port. `/redirect/HOST/PATH` redirects there. */
  serve: async (root: string, address = '127.0.0.1') => {
    const server = createServer(async (request, response) => {
      const location = /^\/redirect\/(.*)/.exec(request.url!)?.[1]
      if (location) return void response.writeHead(302, { location: `http://${location}` }).end()
      const path = join(root, new URL(request.url!, 'http://x').pathname)
      const found = await stat(path).catch(() => null)
      const etag = found ? `"${found.size}-${found.mtimeMs}"` : ''
      const status = !found?.isFile() ? 404 : request.headers['if-none-match'] === etag ? 304 : 200
      served.push(`${status} ${request.url}`)
      const body = status === 200 ? await readFile(path) : null
      // As a registry answers, for files that lie where its API has them.
      const type = path.includes('/manifests/') && body ? { 'content-type': JSON.parse(`${body}`).mediaType } : {}
      response.writeHead(status, found ? { etag, 'last-modified': found.mtime.toUTCString(), ...type } : {})
      response.end(request.method === 'HEAD' ? undefined : body)
    })
    await new Promise<void>((resolve) => {
      server.listen(0, address, resolve)
    })
    return (server.address() as AddressInfo).port
  },
  pull: async (reference: string) => (await engine.images.pull(reference, {})).id,
  served: () => served.splice(0),
  usage: () => solver.usage(),
  prune: (options: PruneOptions) => solver.prune(options),
  image: (reference: string, platform?: string) => engine.images.get(reference, parsePlatform(platform ?? '')),
  /** A container for a platform: its image, and whether it is called by its name. */
  create: async (reference: string, platform: string) => {
    const { id } = await engine.containers.create({ Image: reference, Cmd: ['x'] }, { name: '', platform })
    const { image } = engine.containers.get(id)
    await engine.containers.remove(id, { force: true, volumes: true, link: false })
    return { image, isCalled: engine.images.isCalled(image, reference) }
  },
  images: async () => (await engine.images.list()).map((i) => i.repoTags),
  importImage: async (tar: string, reference: string, changes: string[]) =>
    (await engine.images.import(createReadStream(tar), { reference, changes })).id,
  removeImage: (reference: string) => engine.images.remove(reference, { force: true, prune: true, inUse: () => null }),
  save: async (reference: string, platform?: string) => {
    const chunks: Buffer[] = []
    for await (const chunk of await engine.images.save([reference], parsePlatform(platform ?? '')))
      chunks.push(chunk as Buffer)
    return Buffer.concat(chunks).toString('base64')
  },
  load: (tar: string) => engine.images.load(Readable.from([Buffer.from(tar, 'base64')]), {}),
  containers: () => engine.containers.list().length,
  list: () => [],
  stopEngine: async () => {
    await solver.stop()
    await engine.stop()
    await images.stop()
  },
}

process.on('message', ({ id, method, args }: { id: number; method: string; args: never[] }) => {
  void (async () => calls[method]!(...args))().then(
    (value) => process.send?.({ id, value: value ?? null }),
    (caught) => {
      const { kind, code, message, fields, stack } = ShoalError.from(caught)
      process.send?.({ id, error: { kind, code, message, fields, stack } })
    },
  )
})
process.on('disconnect', () => process.exit(0))
