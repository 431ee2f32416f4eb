import { posix } from 'node:path'
import type { ImageConfig, ImagePlatform } from '../../runtime/index.js'
import { environment } from '../dockerfile/environment.js'
import type { ExpansionBudget } from '../dockerfile/expansion-budget.js'
import type { HistoryEntry, Tree } from '../graph.js'

const DEFAULT_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin'
const DEFAULT_SHELL: readonly string[] = ['/bin/sh', '-c']
const HISTORY_COMMENT = 'buildkit.dockerfile.v0'

type ContainerConfig = NonNullable<ImageConfig['config']>
type Collected = 'Env' | 'Labels' | 'ExposedPorts' | 'Volumes' | 'OnBuild'
type Mutable<T> = { -readonly [K in keyof T]: T[K] }

/** The container settings of an image config. */
type Settings = Mutable<Omit<ContainerConfig, Collected>>

/** Members that many instructions add to. */
interface Collections {
  readonly env: Map<string, string>
  readonly labels: Map<string, string>
  readonly ports: Set<string>
  readonly volumes: Set<string>
}

/** What a stage begins with. */
export interface Origin {
  readonly tree: Tree
  /** Null for files without an image's configuration. */
  readonly image: Pick<ImageConfig, 'config' | 'history' | 'author'> | null
  readonly platform: ImagePlatform
}

export const SCRATCH: Origin['image'] = { config: { Env: [`PATH=${DEFAULT_PATH}`], WorkingDir: '/' } }

interface StageSnapshot {
  readonly tree: Tree
  readonly platform: ImagePlatform
  readonly basePlatform: ImagePlatform | null
  readonly author: string | undefined
  readonly hasWorkdir: boolean
  readonly settings: Settings
  readonly image: Collections
  readonly history: readonly HistoryEntry[]
  readonly env: ReadonlyMap<string, string>
  readonly args: ReadonlyMap<string, string>
}

/** The state of a stage, as far as it is planned. */
export class StageState {
  tree: Tree
  author: string | undefined
  readonly platform: ImagePlatform
  /** The platform of the image that it is based on; null if there is none. */
  readonly basePlatform: ImagePlatform | null
  readonly settings: Settings
  readonly image: Collections
  readonly onBuild: string[] = []
  /** The variables of the image and of ARG. Commands see them, and instructions may use them. */
  readonly env: Map<string, string>
  /** What ARG declared, by name. */
  readonly args: Map<string, string>
  /** The names of this stage's own ARGs, once per declaration: that is how the history of RUN lists them. */
  readonly ownArgs: string[] = []
  /** Whether this build file has set the working directory. */
  hasWorkdir: boolean
  readonly #history: HistoryEntry[]
  #environment: readonly string[] | null = null

  private constructor(
    from: StageSnapshot,
    private readonly budget: ExpansionBudget,
  ) {
    this.tree = from.tree
    this.platform = from.platform
    this.basePlatform = from.basePlatform
    this.author = from.author
    this.hasWorkdir = from.hasWorkdir
    this.settings = structuredClone(from.settings)
    const { env, labels, ports, volumes } = from.image
    this.image = { env: new Map(env), labels: new Map(labels), ports: new Set(ports), volumes: new Set(volumes) }
    this.env = new Map(from.env)
    this.args = new Map(from.args)
    this.#history = [...from.history]
    budget.takeEntries(from.history.length + from.env.size + labels.size + ports.size + volumes.size)
    if (!this.image.env.has('PATH')) this.setEnv('PATH', DEFAULT_PATH)
  }

  static fromOrigin({ tree, platform, image }: Origin, budget: ExpansionBudget): StageState {
    const { Env, Labels, ExposedPorts, Volumes, OnBuild: _, ...settings } = image?.config ?? {}
    const env = environment(Env ?? [])
    const collections = {
      env,
      labels: new Map(Object.entries(Labels ?? {})),
      ports: new Set(Object.keys(ExposedPorts ?? {})),
      volumes: new Set(Object.keys(Volumes ?? {})),
    }
    const history = image?.history ?? []
    const basePlatform = image === null || image === SCRATCH ? null : platform
    const rest = { basePlatform, author: image?.author, hasWorkdir: false, args: new Map() }
    return new StageState({ tree, platform, settings, image: collections, history, env, ...rest }, budget)
  }

  /**
   * The state for a stage that begins with this one. That one executes ONBUILD instructions, which are not passed on.
   * A variable of the image counts again if an ARG had replaced it.
   */
  next(): StageState {
    const env = new Map([...this.env, ...this.image.env])
    return new StageState({ ...this.#snapshot(), env, history: this.#history }, this.budget)
  }

  #snapshot(): Omit<StageSnapshot, 'history'> {
    const { tree, platform, basePlatform, author, hasWorkdir, settings, image, env, args } = this
    return { tree, platform, basePlatform, author, hasWorkdir, settings, image, env, args }
  }

  /** A variable of the image. */
  setEnv(name: string, value: string): void {
    this.image.env.set(name, value)
    this.setVariable(name, value)
  }

  /** Sets a variable that only commands of the build see. */
  setVariable(name: string, value: string): void {
    this.env.set(name, value)
    this.#environment = null
  }

  /** The environment for commands, as NAME=VALUE. Commands with the same environment get the same list. */
  environment(): readonly string[] {
    if (this.#environment === null) {
      this.budget.takeEntries(this.env.size)
      this.#environment = [...this.env].map(([name, value]) => `${name}=${value}`)
    }
    return this.#environment
  }

  get workingDir(): string {
    return posix.resolve('/', this.settings.WorkingDir ?? '')
  }

  withShell(command: string): string[] {
    return [...(this.settings.Shell?.length ? this.settings.Shell : DEFAULT_SHELL), command]
  }

  addHistory(createdBy: string, hasLayer: boolean): void {
    this.budget.take(createdBy.length)
    const entry = { created_by: createdBy, comment: HISTORY_COMMENT }
    this.#history.push(hasLayer ? entry : { ...entry, empty_layer: true })
  }

  /** The image config, without the fields that the exporter adds. */
  imageConfig(platform: ImagePlatform): Omit<ImageConfig, 'rootfs' | 'created'> {
    const { env, labels, ports, volumes } = this.image
    const keys = (names: Iterable<string>): Record<string, object> =>
      Object.fromEntries([...names].map((name) => [name, {}]))
    const config: ContainerConfig = {
      ...this.settings,
      Env: [...env].map(([name, value]) => `${name}=${value}`),
      ...(labels.size > 0 ? { Labels: Object.fromEntries(labels) } : {}),
      ...(ports.size > 0 ? { ExposedPorts: keys(ports) } : {}),
      ...(volumes.size > 0 ? { Volumes: keys(volumes) } : {}),
      ...(this.onBuild.length > 0 ? { OnBuild: this.onBuild } : {}),
    }
    const author = this.author === undefined ? {} : { author: this.author }
    return { ...platform, ...author, config, history: this.#history }
  }
}
