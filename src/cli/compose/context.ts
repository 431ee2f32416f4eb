import { realpathSync } from 'node:fs'
import { basename, dirname, resolve } from 'node:path'
import type { DeployedJson } from '../../common/api/compose-host.js'
import { ShoalError } from '../../common/errors.js'
import { Limiter } from '../../common/mutex.js'
import { ENV_FILE } from '../../common/rules/stack-env.js'
import { disk } from '../../compose/host-files.js'
import {
  type Container,
  type Files,
  type FoundProject,
  findProject,
  isOneOff,
  isTrue,
  LABEL,
  loadProject,
  loadProjectName,
  type Project,
  type ProjectOptions,
  projectName,
  type StoredEnv,
  selectServices,
  withEnabled,
  withoutUnused,
  withStoredFile,
  withStoredMounts,
  withStoredVariables,
} from '../../compose/index.js'
import type { Api } from '../api.js'
import { type Cli, Exit } from '../command.js'
import { workingDirectory } from '../working-directory.js'
import { fetchDeployed } from './deployed.js'
import { pathOnlyFromTarget } from './link-target.js'
import type { ProjectStack } from './project-stack.js'
import { existsOnlyResolved } from './resolved-directory.js'

/** Flags between `compose` and its verb. */
export interface ProjectFlags {
  readonly file?: string[]
  readonly projectName?: string
  readonly projectDirectory?: string
  readonly workdir?: string
  readonly envFile?: string[]
  readonly profile?: string[]
  readonly compatibility?: boolean
  readonly dryRun?: boolean
  readonly parallel?: string
  readonly ansi: string
  readonly progress: string
}

/** The exit statuses of docker compose, by which scripts tell errors apart. */
const NO_FILE = 14
const INVALID_FILE = 15
export const INVALID_FLAG = 16

/** Calls `read`. An error in the project's files becomes an Exit with the matching status. */
function reading<T>(read: () => T): T {
  try {
    return read()
  } catch (e) {
    if (!(e instanceof ShoalError) || e.code !== 'composeFile') throw e
    throw new Exit(e.kind === 'notFound' ? NO_FILE : INVALID_FILE, e.message)
  }
}

/** Resolves the symbolic links in a directory's path, if it exists. */
function realDirectory(path: string): string {
  try {
    return realpathSync(path)
  } catch {
    return resolve(path)
  }
}

/** The containers that a verb applies to. `project` is null if there are no files. */
export interface SelectedContainers {
  readonly name: string
  readonly project: Project | null
  readonly containers: Container[]
}

/** The project as the flags choose it, and the engine. Every verb gets this. */
export class Context {
  constructor(
    readonly cli: Cli,
    readonly flags: () => ProjectFlags,
  ) {}

  warn = (text: string): void => this.cli.err(`WARNING: ${text}\n`)

  api(): Promise<Api> {
    return this.cli.api()
  }

  /** Whether a variable of the shell or of the project's .env has a value that means yes. */
  isSet(name: string): boolean {
    return isTrue(this.#discover().lookup(name))
  }

  #limiter: Limiter | null = null

  /** Runs an operation of the engine within the limit of --parallel. */
  limited = <T>(work: () => Promise<T>): Promise<T> => {
    if (!this.#limiter) {
      const text = this.flags().parallel || this.#discovered?.lookup('COMPOSE_PARALLEL_LIMIT') || '-1'
      if (Number.isNaN(Number(text))) this.warn(`ignoring the parallel limit "${text}": it is not a number`)
      this.#limiter = new Limiter(Number(text) >= 1 ? Number(text) : Number.POSITIVE_INFINITY)
    }
    return this.#limiter.run(work)
  }

  #discovered: FoundProject | null = null

  #discoverLocal(): FoundProject {
    this.#discovered ??= this.#find(this.workingDirectory, this.warn)
    return this.#discovered
  }

  #discover(): FoundProject {
    return { ...this.#withStored(this.#discoverLocal()), ...this.#choice }
  }

  #choice: Pick<FoundProject, 'name' | 'files' | 'profiles'> | null = null

  /** Reads the project with these files and profiles from now on, or with null, with those that were found. Its name stays. */
  choose(choice: Pick<FoundProject, 'files' | 'profiles'> | null): void {
    this.#choice = choice && { ...choice, name: this.projectName() }
    this.#fullProject = null
  }

  #withStored(found: FoundProject): FoundProject {
    return this.#stored ? { ...withStoredVariables(found, this.#stored, process.env), name: this.#stored.name } : found
  }

  /** The stored variables, with the name of their stack. They cannot change that name. */
  #stored: (StoredEnv & { readonly name: string }) | null = null

  /** Reads the project with these variables in place of its .env from now on, or with null, with the local file again. */
  useVariables(variables: ReadonlyMap<string, string> | null): void {
    this.#stored = variables && { variables, isEnvFile: this.isEnvFile, name: this.projectName() }
    this.#fullProject = null
  }

  /** The Compose files that were found, and that `choose` has left out. */
  get leftOutFiles(): string[] {
    return this.#discoverLocal().files.filter((path) => !this.#discover().files.includes(path))
  }

  /** Whether the project is read with stored variables. */
  get hasStoredVariables(): boolean {
    return this.#stored !== null
  }

  /** Whether an absolute path is that of the project's .env, also through a symbolic link to its directory. */
  isEnvFile = (path: string): boolean =>
    basename(path) === ENV_FILE &&
    this.#discoverLocal().dotEnvPaths.some((own) => realDirectory(dirname(own)) === realDirectory(dirname(path)))

  /** The files from which the project is read. */
  get files(): Files {
    return this.#stored ? withStoredFile(disk, this.#stored) : disk
  }

  /** The project's name. It is known also if the project cannot be read without its stored variables. */
  projectName(): string {
    const found = this.#discoverLocal()
    if (found.files.length === 0 && found.name) return projectName(found.name)
    return reading(() => loadProjectName(disk, found))
  }

  /** Says for which errors in the files `projectOrName` returns only the name. */
  toleratesError: (error: unknown) => boolean = () => false

  #find(workingDirectory: string, warn: (text: string) => void): FoundProject {
    const f = this.flags()
    const request = {
      files: f.file ?? [],
      projectDirectory: f.projectDirectory ?? f.workdir ?? null,
      name: f.projectName ?? this.#linkedName,
      envFiles: f.envFile ?? [],
      profiles: f.profile ?? [],
      isCompatible: f.compatibility ?? false,
      workingDirectory,
      environment: process.env,
    }
    return reading(() => findProject(disk, request, warn))
  }

  #workingDirectory: string | null = null
  /** The name that the project has behind a symbolic link, once its paths are resolved from the link's target. */
  #linkedName: string | null = null

  /** The directory to which the flags' paths are relative. It may have symbolic links. */
  get workingDirectory(): string {
    this.#workingDirectory ??= workingDirectory()
    return this.#workingDirectory
  }

  /**
   * Resolves the symbolic links in the working directory if the daemon has the project only in that form, so that it keeps
   * its name and its data. Call it before the project is read.
   */
  async keepResolvedDirectory(): Promise<void> {
    const real = process.cwd()
    if (this.workingDirectory === real) return
    const [linked, resolved] = [this.#projectIn(this.workingDirectory), this.#projectIn(real)]
    if (!resolved || resolved.directory === linked?.directory) return
    if (linked && !(await existsOnlyResolved(await this.api(), { linked, resolved }))) return
    if (linked && linked.name !== resolved.name)
      this.warn(
        `the project exists as ${resolved.name}, after the target of a symbolic link, and keeps that name. To keep it when the link changes, set COMPOSE_PROJECT_NAME=${resolved.name}`,
      )
    this.#workingDirectory = real
    this.#discovered = null
  }

  /**
   * Resolves the symbolic links in the working directory if a path of the project exists only from there. A deploy would
   * otherwise send an empty directory in its place. The project keeps its name.
   */
  findPathsBehindLink(): void {
    const real = process.cwd()
    if (this.workingDirectory === real) return
    const [linked, resolved] = [this.#projectIn(this.workingDirectory), this.#projectIn(real)]
    const path = linked && resolved && pathOnlyFromTarget(linked, resolved)
    if (!path) return
    this.warn(
      `${path} does not exist relative to the symbolic link ${linked.directory}, so paths are relative to ${resolved.directory}`,
    )
    this.#linkedName = linked.name
    this.#workingDirectory = real
    this.#discovered = null
    this.#fullProject = null
  }

  /** A context for the same directory, with other output streams and profiles. */
  withProfiles(cli: Cli, profile: string[]): Context {
    const other = new Context(cli, () => ({ ...this.flags(), profile }))
    other.#workingDirectory = this.workingDirectory
    other.#linkedName = this.#linkedName
    other.#stored = this.#stored
    return other
  }

  /** The project of a working directory; null if there is no valid project. */
  #projectIn(directory: string): Project | null {
    const warn = (): void => {}
    try {
      const found = this.#withStored(this.#find(directory, warn))
      return reading(() => loadProject(this.files, { ...found, warn, isChecked: false }))
    } catch (error) {
      // The command reports it, if it needs the files.
      if (error instanceof Exit) return null
      throw error
    }
  }

  /** The Compose files and the files of variables that the flags choose, and the project's directory. */
  projectFiles(): FoundProject {
    return this.#discover()
  }

  #fullProject: Project | null = null

  /**
   * The project with all its services. Without `options`, the files are only read once, and a service may require one of an
   * inactive profile: that matters only to verbs that create services.
   */
  fullProject(options?: Partial<ProjectOptions>, files = this.files): Project {
    const load = (given: Partial<ProjectOptions>): Project => {
      const project = reading(() => loadProject(files, { ...this.#discover(), warn: this.warn, ...given }))
      return this.#stored ? withStoredMounts(project, this.#stored) : project
    }
    if (options) return load(options)
    this.#fullProject ??= load({ checksProfiles: false })
    return this.#fullProject
  }

  /** Enables the named services. @throws Exit if a service requires one that is not enabled then */
  withEnabled(project: Project, names: readonly string[]): Project {
    // An unknown name is no mistake in the files, so it keeps its own exit status.
    selectServices(project, names)
    return reading(() => withEnabled(project, names))
  }

  /** The project with the named services and their dependencies. Without names it has all services. */
  project(services: readonly string[] = [], withDependencies = true): Project {
    // The check needs no env files, and those of dependencies that are left out need not exist.
    this.withEnabled({ ...this.fullProject(), withServiceFiles: (_, service) => service }, services)
    return withoutUnused(selectServices(this.fullProject(), services, withDependencies))
  }

  /** The project or, if there are no files, only its name. The name is enough for verbs that look for containers. */
  projectOrName(): { readonly name: string; readonly project: Project | null } {
    if (this.#fullProject) return { name: this.#fullProject.name, project: this.#fullProject }
    const found = this.#discover()
    try {
      const project = found.files.length > 0 ? this.fullProject() : null
      if (project) return { name: project.name, project }
    } catch (error) {
      if (!this.toleratesError(error)) throw error
    }
    return { name: this.projectName(), project: null }
  }

  /**
   * The containers of a project, sorted by name. `services` limits them to these services, unless it is empty. Those of
   * `compose run` are only included with `oneOff`.
   */
  async containers(
    name: string,
    o: { readonly services?: readonly string[]; readonly all?: boolean; readonly oneOff?: boolean } = {},
  ): Promise<Container[]> {
    const api = await this.api()
    const all = await api.get<Container[]>('/containers/json', {
      all: o.all ?? true,
      filters: { label: [`${LABEL.project}=${name}`, LABEL.hash] },
    })
    const { services = [] } = o
    return all
      .filter((c) => (o.oneOff ?? false) || !isOneOff(c))
      .filter((c) => services.length === 0 || services.includes(c.Labels[LABEL.service]!))
      .sort((a, b) => (a.Names[0]! < b.Names[0]! ? -1 : 1))
  }

  #deployed: Promise<DeployedJson> | null = null

  /** Whether the project is deployed as a stack. */
  deployed(): Promise<DeployedJson> {
    const name = this.projectName()
    this.#deployed ??= this.api().then((api) => fetchDeployed(api, name))
    return this.#deployed
  }

  #usesStack: Promise<boolean> | null = null

  /**
   * Whether the verb applies to the project's stack: the project is deployed, and has no containers here. If it has both,
   * this warns once. With `oneOff`, the containers of `compose run` count too. With `isListing`, a worker warns and lists its
   * own containers, since it cannot reach the stack. The first call decides.
   */
  usesStack({ oneOff = false, isListing = false } = {}): Promise<boolean> {
    const decide = async (): Promise<boolean> => {
      const { name } = this.projectOrName()
      const { IsDeployed, IsManager } = await this.deployed()
      if (!IsDeployed) return false
      if (isListing && !IsManager) {
        this.warn(
          `project ${name} is also deployed as a stack, which this node cannot list: run the command on a manager`,
        )
        return false
      }
      if ((await this.containers(name, { oneOff })).length === 0) return true
      this.warn(
        `project ${name} is also deployed as a stack. This command acts only on its containers on this host: to reach the stack, remove them with "shoal compose down"`,
      )
      return false
    }
    this.#usesStack ??= decide()
    return this.#usesStack
  }

  #stack: Promise<ProjectStack> | null = null

  /** Returns the project's stack if the verb applies to it, and prints a notice of that once. */
  async stack(): Promise<ProjectStack | null> {
    if (!(await this.usesStack())) return null
    this.#stack ??= import('./project-stack.js').then(({ openStack }) => openStack(this))
    return this.#stack
  }

  /**
   * The containers that a verb applies to, which are those of the tasks if it applies to the stack. `orphans` includes those
   * of services that the files no longer have.
   *
   * @throws Exit for a name that no service has
   */
  async selectContainers(
    services: readonly string[],
    o: { readonly all?: boolean; readonly oneOff?: boolean; readonly orphans?: boolean } = {},
  ): Promise<SelectedContainers> {
    const { name, project } = this.projectOrName()
    const stack = await this.stack()
    if (stack) return { name, project, containers: await stack.containers(services, o) }
    const isOwn = (c: Container): boolean =>
      !project || c.Labels[LABEL.service]! in project.services || c.Labels[LABEL.service]! in project.disabled
    const containers = (await this.containers(name, { ...o, services })).filter((c) => o.orphans || isOwn(c))
    for (const s of services) {
      const isKnown = project
        ? s in project.services || s in project.disabled
        : containers.some((c) => c.Labels[LABEL.service] === s)
      if (!isKnown) throw new Exit(1, `no such service: ${s}`)
    }
    return { name, project, containers }
  }

  /**
   * The container of a service that has the number `index` or, without that, the lowest one. `all` includes stopped
   * ones.
   *
   * @throws Exit if there is none
   */
  async serviceContainer(service: string, index: number | undefined, all = false): Promise<Container> {
    const { containers } = await this.selectContainers([service], { all })
    const wanted = containers
      .filter((c) => !index || Number(c.Labels[LABEL.number]) === index)
      .sort((a, b) => Number(a.Labels[LABEL.number]) - Number(b.Labels[LABEL.number]))
    if (wanted[0]) return wanted[0]
    throw new Exit(1, `service "${service}" is not running${index ? ` container #${index}` : ''}`)
  }
}
