import { randomUUID } from 'node:crypto'
import { normalPlatform, type Plan, platformText, type Solved } from '../../build/index.js'
import { type Clock, notFound, stringifyJson } from '../../common/index.js'

/** One planned target. It is built once, when it is first needed. */
export class BuildResult {
  readonly id = randomUUID()
  #solving: Promise<Solved> | null = null
  #refCount = 1

  constructor(
    readonly plan: Plan,
    private readonly solveIt: (plan: Plan) => Promise<Solved>,
    /** The stack of a deployer's build. */
    readonly stack?: string,
  ) {}

  get isBegun(): boolean {
    return this.#solving !== null
  }

  solve(): Promise<Solved> {
    this.#solving ??= this.solveIt(this.plan)
    return this.#solving
  }

  /** Keeps the result for another build, until that build calls the returned function. */
  hold(): () => void {
    this.#refCount++
    return () => this.release()
  }

  /** The result's own build calls this once, and so does each holder. */
  release(): void {
    if (--this.#refCount > 0) return
    this.#solving?.then(
      (solved) => solved.release(),
      () => {},
    )
  }
}

/** One target, with a result for each platform that it was planned for. */
export interface BuildOutcome {
  readonly results: readonly BuildResult[]
  /** Whether the client asked for an image of several platforms. It may, even if there is only one. */
  readonly isIndex: boolean
}

/** The metadata that clients look for beside the references of the results. */
export function metadataOf(results: readonly BuildResult[], isIndex: boolean): Record<string, Uint8Array> {
  const json = (content: unknown): Buffer => Buffer.from(stringifyJson(content))
  if (!isIndex) return { 'containerimage.config': json(results[0]!.plan.config) }
  const platforms = results.map(({ plan }) => ({ ID: platformId(plan), Platform: normalPlatform(plan.platform) }))
  const configs = results.map(({ plan }) => [`containerimage.config/${platformId(plan)}`, json(plan.config)])
  return { 'refs.platforms': json({ Platforms: platforms }), ...Object.fromEntries(configs) }
}

/** The key under which clients expect a platform's result: "linux/arm64". */
export const platformId = ({ platform }: Plan): string => platformText(normalPlatform(platform))

/** How long results outlive their build, so that other targets of the same call can use them. */
const RESULT_TTL_MS = 10_000

/** All results of all builds that may still be asked for. */
export class Results {
  readonly #all = new Map<string, BuildResult>()
  /** Results whose build has ended. */
  readonly #expiring = new Set<BuildResult>()

  constructor(private readonly clock: Clock) {}

  add(result: BuildResult): void {
    this.#all.set(result.id, result)
  }

  /** A result by its id. @throws notFound `noResult` */
  get(id: string): BuildResult {
    const result = this.#all.get(id)
    if (!result)
      throw notFound('noResult', `the result ${id} of another build is no longer available: build both in one call`)
    return result
  }

  /** Marks a result as one whose build has ended. It is dropped some seconds later. */
  expire(result: BuildResult): void {
    this.#expiring.add(result)
    this.clock.after(RESULT_TTL_MS, () => this.#drop(result))
  }

  /** Drops the results of ended builds at once, so that disk usage and prune do not see their cache as in use. */
  dropExpiring(): void {
    for (const result of this.#expiring) this.#drop(result)
  }

  #drop(result: BuildResult): void {
    this.#expiring.delete(result)
    if (this.#all.delete(result.id)) result.release()
  }
}
