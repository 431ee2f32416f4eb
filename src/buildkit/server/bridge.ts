import { lstat, readdir, readlink } from 'node:fs/promises'
import { join, posix } from 'node:path'
import type { Metadata } from '@grpc/grpc-js'
import {
  type BridgeSolveRequest,
  BridgeSolveResponse,
  type EvaluateRequest,
  EvaluateResponse,
  FileStat,
  InputsResponse,
  PingResponse,
  type ReadDirRequest,
  ReadDirResponse,
  type ReadFileRequest,
  ReadFileResponse,
  Ref,
  Result,
  type ReturnRequest,
  ReturnResponse,
  type StatFileRequest,
  StatFileResponse,
  type WarnRequest,
  WarnResponse,
  type WorkerRecord,
} from '#proto/buildkit'
import { invalid, matchesPattern, notFound } from '../../common/index.js'
import { resolveInRoot } from '../../engine/index.js'
import type { Build } from '../build/build.js'
import type { Builds, ClientReturn } from '../build/builds.js'
import { readWithin } from '../build/client-files.js'
import { definitionOf } from '../build/definition.js'
import { checkFrontend } from '../build/frontends.js'
import { type BuildOutcome, platformId } from '../build/result.js'
import { StatusError } from '../build/status.js'
import { goMode } from '../wire/file-mode.js'
import { MESSAGE_BYTES_MAX } from '../wire/framing.js'
import { unary } from './handlers.js'
import { refusePolicySession } from './policies.js'

/** The capabilities that clients look for before they use a feature. Each one listed works. */
const FRONTEND_CAPABILITIES = [
  ...['solve.base', 'returnmap', 'return', 'proto.refarray', 'reference.output', 'gateway.evaluate', 'frontend.inputs'],
  ...['frontend.caps', 'readfile', 'readdir', 'statfile', 'resolveimage', 'gateway.warnings'],
]
const GRAPH_CAPABILITIES = [
  ...['source.local', 'source.image', 'source.git', 'source.git.fullurl', 'source.git.keepgitdir', 'source.http'],
  ...['source.http.checksum', 'source.ocilayout', 'meta.description', 'exec.meta.base', 'file.base', 'platform'],
  ...['constraints', 'exporter.image.annotations', 'exporter.image.attestations', 'exporter.sourcedateepoch'],
  ...['exporter.multiple', 'gc.freespacefilter'],
]

const enabled = (ids: readonly string[]) => ids.map((id) => ({ id, enabled: true }))

/** `moby.buildkit.v1.frontend.LLBBridge`: the calls with which a client runs its build. */
export class Bridge {
  constructor(
    private readonly builds: Builds,
    private readonly worker: () => Promise<WorkerRecord>,
  ) {}

  readonly handlers = {
    Ping: unary(async () =>
      PingResponse.create({
        frontendCapabilities: enabled(FRONTEND_CAPABILITIES),
        graphCapabilities: enabled(GRAPH_CAPABILITIES),
        workers: [await this.worker()],
      }),
    ),
    Solve: unary(async (r: BridgeSolveRequest, { metadata }) => this.#solve(r, await this.#build(metadata))),
    Return: unary(async (r: ReturnRequest, { metadata }) => {
      const { build, decide } = await this.#open(metadata)
      const isError = r.error !== null && r.error.code !== 0
      decide(isError ? Promise.reject(new StatusError(r.error!)) : this.#clientReturn(r, build))
      return ReturnResponse.create()
    }),
    Evaluate: unary(async ({ ref }: EvaluateRequest, { metadata }) => {
      await (await this.#build(metadata)).result(ref).solve()
      return EvaluateResponse.create()
    }),
    ReadFile: unary(async (r: ReadFileRequest, { metadata }) => {
      const { offset, length } = { offset: 0, length: 0, ...r.range }
      const data = await this.#withFiles(metadata, r.ref, (root) =>
        readWithin(root, r.path, length || MESSAGE_BYTES_MAX - 1024, { from: offset, isCut: length > 0 }),
      )
      if (!data) throw missing(r.path)
      return ReadFileResponse.create({ data })
    }),
    ReadDir: unary(async (r: ReadDirRequest, { metadata }) =>
      this.#withFiles(metadata, r.ref, async (root) => {
        const directory = await resolveInRoot(root, r.path)
        const names = await readdir(directory).catch(() => {
          throw missing(r.path)
        })
        const wanted = names.filter((name) => r.includePattern === '' || matchesPattern(r.includePattern, name))
        return ReadDirResponse.create({
          entries: await Promise.all(wanted.sort().map((n) => statOf(join(directory, n)))),
        })
      }),
    ),
    StatFile: unary(async (r: StatFileRequest, { metadata }) =>
      this.#withFiles(metadata, r.ref, async (root) => {
        const place = await resolveInRoot(root, r.path, false)
        return StatFileResponse.create({
          stat: await statOf(place).catch(() => {
            throw missing(r.path)
          }),
        })
      }),
    ),
    Inputs: unary(async (_r: unknown, { metadata }) =>
      InputsResponse.create({ definitions: { ...(await this.#build(metadata)).request.inputs } }),
    ),
    Warn: unary(async (r: WarnRequest, { metadata }) => {
      const { digest: vertex, ...warning } = r
      const { progress } = await this.#build(metadata)
      progress.addWarning({ vertex, ...warning })
      return WarnResponse.create()
    }),
  }

  async #open(metadata: Metadata): ReturnType<Builds['get']> {
    const ref = String(metadata.get('buildkit-controlapi-buildid')[0] ?? '')
    if (ref === '') throw invalid('noBuild', 'the call names no build in its metadata')
    return this.builds.get(ref)
  }

  async #build(metadata: Metadata): Promise<Build> {
    return (await this.#open(metadata)).build
  }

  async #solve(r: BridgeSolveRequest, build: Build): Promise<BridgeSolveResponse> {
    const respond = (outcome: BuildOutcome | null, metadata: Record<string, Uint8Array> = {}): BridgeSolveResponse => {
      const refs = (outcome?.results ?? []).map(
        ({ id, plan }) => [platformId(plan), Ref.create({ id, definition: definitionOf(id) })] as const,
      )
      const given = outcome?.isIndex ? { refs: { refs: Object.fromEntries(refs) } } : { ref: refs[0]?.[1] ?? null }
      return BridgeSolveResponse.create({ result: Result.create({ ...given, metadata }) })
    }
    if (r.definition && r.definition.operations.length > 0) {
      const result = build.resultOf(r.definition)
      if (r.evaluate) await result.solve()
      return respond({ results: [result], isIndex: false })
    }
    if (r.frontend === '') return respond(null)
    checkFrontend(r.frontend, r.frontendOptions)
    refusePolicySession(build.request, r.frontendOptions, r.frontendInputs)
    const { outcome, metadata } = await build.plan(r.frontendOptions, r.frontendInputs, r.cacheImports)
    if (r.evaluate) await Promise.all((outcome?.results ?? []).map((result) => result.solve()))
    return respond(outcome, metadata)
  }

  async #clientReturn({ result }: ReturnRequest, build: Build): Promise<ClientReturn> {
    const refs = Object.values(result?.refs?.refs ?? {})
    const id = result?.ref?.id || result?.plainRef
    if (refs.length > 0) return { outcome: { results: build.inOrder(refs.map((r) => r.id)), isIndex: true } }
    return { outcome: id ? { results: [build.result(id)], isIndex: false } : null }
  }

  async #withFiles<T>(metadata: Metadata, ref: string, fn: (root: string) => Promise<T>): Promise<T> {
    return (await (await this.#build(metadata)).result(ref).solve()).withFiles(fn)
  }
}

const missing = (path: string): Error => notFound('noFile', `open ${path}: no such file or directory`)

/** A file's properties as `ls` would show them. `path` is only its name. */
async function statOf(place: string): Promise<FileStat> {
  const s = await lstat(place)
  return FileStat.create({
    path: Buffer.from(posix.basename(place)),
    mode: goMode(s.mode),
    uid: s.uid,
    gid: s.gid,
    size: s.size,
    modified: Math.round(s.mtimeMs * 1e6),
    link: s.isSymbolicLink() ? await readlink(place, 'buffer') : new Uint8Array(0),
  })
}
