import { writeFileSync } from 'node:fs'
import type { Definition, Result } from '#proto/buildkit'
import type { Target } from '../../bake/target.js'
import type { Api } from '../api.js'
import { finishOutputs, metadataOf } from '../build/build.js'
import { BuildKitClient } from '../build/buildkit-client.js'
import type { BuildFlags } from '../build/flags.js'
import { type ProgressDisplay, showBuild } from '../build/progress.js'
import { type BuildRequest, readRequest } from '../build/request.js'
import { solve, solveShared, solveSubrequest } from '../build/solve.js'
import { printSubrequest } from '../build/subrequests.js'
import { showWarnings } from '../build/warnings.js'
import { type Cli, Exit } from '../command.js'
import type { BakeFlags } from './index.js'
import { type Invocation, invocationOf } from './invocation.js'

/** A target that others build on. Its result is passed to them once solved, and held until they are done. */
interface LinkedTarget {
  readonly planned: Promise<Result>
  readonly plan: (result: Result) => void
  readonly fail: (reason: unknown) => void
  /** The targets that build on it. */
  readonly users: Promise<unknown>[]
}

const linked = (): LinkedTarget => {
  const { promise: planned, resolve: plan, reject: fail } = Promise.withResolvers<Result>()
  planned.catch(() => {}) // targets that build on it get the error
  return { planned, plan, fail, users: [] }
}

/** Builds all targets at the same time. One that others build on is built first, and only once. */
export async function buildTargets(
  cli: Cli,
  targets: ReadonlyMap<string, Target>,
  wanted: readonly string[],
  f: BakeFlags,
): Promise<void> {
  const api = await cli.api()
  const engine = await BuildKitClient.open(api.target)
  const mode = f.progress ?? ''
  const isQuiet = ['quiet', 'none'].includes(mode)
  const call = f.check ? 'check' : f.call
  const isSubrequest = call !== undefined && call !== 'build'
  const shown = showBuild(isSubrequest && !f.progress ? 'quiet' : mode, process.stderr)
  const common = commonFlags(f)
  const invocations = new Map<string, Invocation>()
  const run = new BakeRun(cli, api, engine, invocations, shown, isQuiet)
  try {
    for (const [name, target] of targets) {
      const isWanted = wanted.includes(name)
      const flags = isWanted ? common : { ...common, push: false, load: false, output: ['type=cacheonly'], tag: [] }
      invocations.set(name, invocationOf(name, target, flags))
    }
    if (isSubrequest) {
      for (const name of wanted) await run.runSubrequest(name, targets.get(name)?.call ?? call)
      return
    }
    const exporterResponse = await run.all()
    shown.end()
    if (!isQuiet) showWarnings(cli, shown.steps.warnings)
    if (f.metadataFile) {
      const all = Object.fromEntries(wanted.map((name) => [name, metadataOf(exporterResponse.get(name) ?? {})]))
      writeFileSync(f.metadataFile, `${JSON.stringify(all, null, 2)}\n`, { mode: 0o666 })
    }
  } finally {
    for (const { close } of invocations.values()) close()
    engine.close()
  }
}

/** Only flags that were given, as each target may have its own values. */
const commonFlags = (f: BakeFlags): Partial<BuildFlags> => ({
  ...(f.cache ? {} : { cache: false }),
  ...(f.pull ? { pull: true } : {}),
  ...(f.push ? { push: true } : {}),
  ...(f.load ? { load: true } : {}),
  ...(f.provenance ? { provenance: f.provenance } : {}),
  ...(f.sbom ? { sbom: f.sbom } : {}),
})

class BakeRun {
  readonly #linked = new Map<string, LinkedTarget>()

  constructor(
    private readonly cli: Cli,
    private readonly api: Api,
    private readonly engine: BuildKitClient,
    private readonly invocations: ReadonlyMap<string, Invocation>,
    private readonly shown: ProgressDisplay,
    private readonly isQuiet: boolean,
  ) {}

  async all(): Promise<Map<string, Readonly<Record<string, string>>>> {
    for (const { links } of this.invocations.values())
      for (const name of links.values()) this.#linked.set(name, linked())
    const exporterResponse = new Map<string, Readonly<Record<string, string>>>()
    // Every `users` is complete before any target begins.
    const building = [...this.invocations].map(async ([name, invocation]) => {
      await Promise.resolve()
      exporterResponse.set(name, await this.#build(name, invocation))
    })
    for (const [i, { links }] of [...this.invocations.values()].entries())
      for (const name of links.values()) this.#linked.get(name)!.users.push(building[i]!)
    const failed = (await Promise.allSettled(building)).flatMap((b) => (b.status === 'rejected' ? [b.reason] : []))
    // Targets that failed only because of another one are not reported.
    const [first] = failed.filter((reason) => !(reason instanceof BaseFailed))
    if (first) throw first
    return exporterResponse
  }

  async runSubrequest(name: string, call: string): Promise<void> {
    if (this.invocations.size > 1) this.cli.out(`${name}\n`)
    await this.#withRequest(name, this.invocations.get(name)!, (request, progress) =>
      printSubrequest(this.cli, call, (id) => solveSubrequest(this.engine, request, progress, id)),
    )
  }

  async #build(name: string, invocation: Invocation): Promise<Readonly<Record<string, string>>> {
    const own = this.#linked.get(name)
    try {
      return await this.#withRequest(name, invocation, async (request, progress) => {
        const exporterResponse = own
          ? await solveShared(this.engine, request, progress, async (result) => {
              own.plan(result)
              await Promise.all(own.users)
            })
          : await solve(this.engine, request, progress)
        await finishOutputs(this.cli, this.api, request, exporterResponse, this.isQuiet)
        return exporterResponse
      })
    } catch (caught) {
      own?.fail(new BaseFailed())
      throw caught instanceof Exit ? new Exit(caught.status, `target ${name}: ${caught.message}`) : caught
    }
  }

  async #withRequest<T>(
    name: string,
    { path, flags, links }: Invocation,
    fn: (request: BuildRequest, progress: ProgressDisplay) => Promise<T>,
  ): Promise<T> {
    const bases = await Promise.all(
      [...links].map(async ([context, of]) => [context, await this.#linked.get(of)!.planned] as const),
    )
    const place = { engine: this.api.host, stdin: process.stdin, hostGateway: () => this.engine.hostGateway() }
    const request = await readRequest(path, flags, place)
    try {
      return await fn(
        withTargetContexts(request, bases),
        this.invocations.size > 1 ? withTargetPrefix(name, this.shown) : withoutEnd(this.shown),
      )
    } finally {
      request.close()
    }
  }
}

/** The target that others build on has failed. That target reports the reason. */
class BaseFailed extends Error {}

/** The same display, except that it does not end with a single target. */
const withoutEnd = (shown: ProgressDisplay): ProgressDisplay => ({ ...shown, end: () => {} })

/** Shows steps with the target's name in front. */
const withTargetPrefix = (name: string, shown: ProgressDisplay): ProgressDisplay => ({
  ...withoutEnd(shown),
  show: (part) =>
    shown.show({
      ...part,
      vertexes: part.vertexes.map((v) => ({
        ...v,
        name: v.name.startsWith('[') ? `[${name} ${v.name.slice(1)}` : `[${name}] ${v.name}`,
      })),
    }),
})

/** Adds the contexts that are results of other targets. If there are several platforms, each has its own. */
function withTargetContexts(
  request: BuildRequest,
  bases: readonly (readonly [context: string, result: Result])[],
): BuildRequest {
  const attributes: Record<string, string> = { ...request.attributes }
  const inputs: Record<string, Definition> = {}
  const add = (
    context: string,
    key: string,
    definition: Definition | null | undefined,
    config: Uint8Array | undefined,
  ): void => {
    if (!definition) return
    inputs[key] = definition
    attributes[`context:${context}`] = `input:${key}`
    if (config)
      attributes[`input-metadata:${key}`] = JSON.stringify({
        'containerimage.config': Buffer.from(config).toString('base64'),
      })
  }
  for (const [context, { ref, refs, metadata }] of bases) {
    add(context, context, ref?.definition, metadata['containerimage.config'])
    for (const [platform, { definition }] of Object.entries(refs?.refs ?? {}))
      add(
        `${context}::${platform}`,
        `${context}::${platform}`,
        definition,
        metadata[`containerimage.config/${platform}`],
      )
  }
  return { ...request, attributes, inputs }
}
