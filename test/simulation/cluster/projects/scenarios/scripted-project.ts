// A project that a script deploys. After each command, its services and files have to be exactly what the script states.

import { existsSync, readFileSync } from 'node:fs'
import { isDeepStrictEqual } from 'node:util'
import test, { type ExecutionContext } from 'ava'
import { parse } from 'yaml'
import type { ServiceSpec } from '#proto'
import { runningDeployment, servicesOf } from '../../../../../src/manager/deploys/stacks/steps.js'
import type { Container } from '../../model/container.js'
import { Checkout } from '../../operator/checkout.js'
import type { CommandOptions, CommandResult } from '../../operator/contract.js'
import { simulate } from '../../run.js'
import type { Simulation } from '../../simulation.js'
import { publishImages, taskContainers, versionOf } from '../containers.js'
import { COMMIT_CHECKS } from '../generated/run.js'
import { composeFile, type Labels, mountsOf, type Project, type ServiceDefinition } from '../project.js'
import { settle } from '../settle.js'
import { Releases, releaseOf } from './releases.js'

export const STACK = 'shop'
export const GROUP = 'shop_data.group'
/** Gives the data a size, and so restore points. */
export const PROTECT = 'protect --size 512M --no-rehearse'
export const ROLLBACK = 'stack rollback --force shop'
export const DATA_ROLLBACK = 'stack rollback --with-data --force shop'

/** How long the tasks may take after a command that does not wait for them, in ms. */
const CONVERGENCE_MS = 60_000
/** The labels of `shoal protect` that take effect whatever hosts there are. */
const PROTECTION_LABELS = ['shoal.backup', 'shoal.backup.keep', 'shoal.restore-points']
const PROGRAM_ERROR = /TypeError|RangeError|Cannot read prop|is not a function|undefined|\[object /

/** The texts of files, by their mount's source and their path in it: "./conf/main.conf", "db/row-1". */
type Files = Readonly<Record<string, string>>

export interface Setup extends Omit<Project, 'name'> {
  /** The names of the hosts, by default "m1". */
  readonly hosts?: string
  /** The checkout's first files. The tasks have to get those that they mount. */
  readonly files?: Files
}

/** What the stack's services have to be. */
export interface Revision {
  readonly services: Project['services']
  /** The value of VERSION. */
  readonly version: string
  /** The release of the services that name their image. */
  readonly release: string
  /** The labels of the data. */
  readonly labels: Labels
}

/** The result of a command. Whatever it leaves out has to stay as it was. */
export interface Expected {
  /** By default 0. */
  readonly status?: number
  readonly output?: RegExp
  /** After a deploy that succeeds, this is the checkout's by default. */
  readonly revision?: Revision
  /** The files that change. Null removes one. */
  readonly files?: Readonly<Record<string, string | null>>
  /** The jobs that run, in their order. */
  readonly jobs?: readonly string[]
  /** The servers that have no running task after this command. */
  readonly stopped?: readonly string[]
  /** Whether no container may start or end. */
  readonly keepsContainers?: boolean
}

export const NO_SERVICES: Revision = { services: {}, version: '', release: '', labels: {} }

/** Declares a test that runs a script on a new cluster. */
export function scenario(
  title: string,
  setup: Setup,
  script: (t: ExecutionContext, shop: ScriptedProject) => Promise<unknown>,
): void {
  const hosts = (setup.hosts ?? 'm1').split(' ')
  test.serial(title, (t) =>
    simulate({ hosts, workloads: [COMMIT_CHECKS], readsPointsLate: true, hasStacks: false }, async (sim) => {
      publishImages(sim)
      await script(t, new ScriptedProject(t, sim, setup))
    }),
  )
}

export class ScriptedProject {
  readonly checkout: Checkout
  readonly releases: Releases
  /** What the stack has now. */
  revision = NO_SERVICES
  #services: Project['services'] = {}
  /** What the tasks have to find in their mounts. */
  readonly #files: Map<string, string>
  /** The specifications that each revision had when it was deployed, by service. */
  readonly #specs = new Map<Revision, Readonly<Record<string, unknown>>>()
  /** The host name of each service with one replica, by the service's ID. */
  readonly #hostnames = new Map<string, string>()
  /** The stack's containers that have started since the last check, and all that were running before the command. */
  #started: Container[] = []
  #running: readonly string[] = []

  constructor(
    private readonly t: ExecutionContext,
    readonly sim: Simulation,
    private readonly setup: Setup,
  ) {
    this.releases = new Releases(sim)
    this.checkout = new Checkout(sim, STACK, setup.files)
    this.#files = new Map(Object.entries(setup.files ?? {}))
    this.define(setup.services)
    if (Object.values(setup.services).some(({ env }) => env)) this.setVersion('1')
    sim.containerStarted.on((container) => {
      if (container.service.startsWith(`${STACK}_`)) this.#started.push(container)
    })
  }

  /** Writes compose.yaml. */
  define(services: Project['services']): void {
    this.#services = services
    const monitored = Object.entries(services).map(([name, service]) => [name, withShortMonitor(service)])
    const project = { ...this.setup, name: STACK, services: Object.fromEntries(monitored) }
    this.checkout.write({ 'compose.yaml': composeFile(project) })
  }

  setVersion(version: string): void {
    this.checkout.write({ '.env': `VERSION=${version}` })
  }

  /** The text of a file in the checkout, or "" if there is none. */
  read(name: string): string {
    const path = `${this.checkout.directory}/${name}`
    return existsSync(path) ? readFileSync(path, 'utf8') : ''
  }

  /** What a deploy of the checkout would give the stack. */
  get inCheckout(): Revision {
    return {
      services: Object.fromEntries(Object.entries(this.#services).filter(([, { profile }]) => !profile)),
      version: this.read('.env').slice('VERSION='.length),
      release: this.releases.latest,
      labels: parse(this.read('compose.shoal.yaml'))?.['x-shoal']?.volume_labels ?? {},
    }
  }

  task(service: string): Container {
    return taskContainers(this.sim, `${STACK}_${service}`)[0]!
  }

  /** Has a container write a row to a mount: a new file, or the mounted file itself. Returns the file's path. */
  write(service: string, target: string, { container = this.task(service), megabytes = 0 } = {}): string {
    const { source } = mountsOf(service, this.#services[service]!).find((mount) => mount.target === target)!
    const row = `row-${this.sim.next('row')}`
    const file = container.files.readBytes(target) === null ? `/${row}` : ''
    const text = row + 'x'.repeat(megabytes * 1e6)
    container.files.write(target + file, text)
    this.#files.set(source + file, text)
    return source + file
  }

  /** Runs a command, and checks its result. Returns its output. */
  async run(line: string, expected: Expected = {}, options: Partial<CommandOptions> = {}): Promise<string> {
    this.#running = this.#containerIds()
    return this.check(line, await this.checkout.run(line.replace(/^deploy\b/, '$& --yes'), options), expected)
  }

  /** Runs a command that has to fail, and to change nothing. */
  refuse(line: string, output: RegExp, options: Partial<CommandOptions> = {}): Promise<string> {
    return this.run(line, { status: 1, output, keepsContainers: true }, options)
  }

  /** Runs a deploy that has to succeed, and returns the revision. */
  async deploy(expected: Expected = {}, options: Partial<CommandOptions> = {}): Promise<Revision> {
    await this.run('deploy', expected, options)
    return this.revision
  }

  /** Waits until the leader has begun an update by its schedule. */
  awaitUpdate(): Promise<void> {
    return this.sim.until('an update begins', () => runningDeployment(this.sim.view(), STACK), 100_000)
  }

  /** Checks the result of a command that has just ended. Returns its output. */
  async check(line: string, { status, stdout, stderr }: CommandResult, expected: Expected): Promise<string> {
    const { t, sim } = this
    const output = stdout + stderr
    const message = `after shoal ${line}:\n${output}`
    t.is(status, expected.status ?? 0, message)
    t.notRegex(output, PROGRAM_ERROR)
    if (expected.output) t.regex(output, expected.output)
    const isDeployed = status === 0 && line.startsWith('deploy')
    this.revision = expected.revision ?? (isDeployed ? this.inCheckout : this.revision)
    for (const [path, text] of Object.entries(expected.files ?? {}))
      if (text === null) this.#files.delete(path)
      else this.#files.set(path, text)

    const wanted = this.#wantedServices(expected.stopped ?? [])
    // These commands wait for the tasks.
    if (status === 0 && /^(deploy|stack rollback|compose (stop|start|restart))/.test(line))
      t.deepEqual(this.#foundServices(), wanted, message)
    await settle(sim, status === 0 && !line.startsWith('volume adopt') ? 0 : 5000)
    for (const endMs = sim.time.now + CONVERGENCE_MS; sim.time.now < endMs; await sim.clock.sleep(1000))
      if (isDeepStrictEqual(this.#foundServices(), wanted)) break
    t.deepEqual(this.#foundServices(), wanted, message)
    if (expected.keepsContainers) t.deepEqual(this.#containerIds(), this.#running, message)
    this.#checkStarts(stdout, expected, message)
    this.#checkSpecs(line, message)
    this.#checkHostnames(message)
    this.#checkProtection(isDeployed, message)
    return output
  }

  #containerIds(): string[] {
    return [...this.sim.containers(), ...this.sim.standaloneContainers()].map(({ id }) => id).sort()
  }

  #storedSpecs(): [service: string, spec: ServiceSpec][] {
    return servicesOf(this.sim.view(), STACK).map(({ spec }) => [
      spec!.annotations!.name.slice(STACK.length + 1),
      spec!,
    ])
  }

  #wantedServices(stopped: readonly string[]): object {
    const { services, version, release } = this.revision
    const describe = (name: string, definition: ServiceDefinition): object => {
      const { kind, tag = '1', build, env, replicas = 1, more } = definition
      const spec = { image: build || more?.image ? release : tag, version: env ? version : '' }
      const sources = mountsOf(name, definition).map(({ source }) => source)
      const mounted = [...this.#files].filter(([path]) => sources.some((source) => `${path}/`.startsWith(`${source}/`)))
      const task = { ...spec, files: Object.fromEntries(mounted.map(([path, text]) => [path, shortened(text)])) }
      return { ...spec, tasks: Array(kind || stopped.includes(name) ? 0 : replicas).fill(task) }
    }
    return Object.fromEntries(Object.entries(services).map(([name, service]) => [name, describe(name, service)]))
  }

  #foundServices(): object {
    const describe = (name: string, { image, env }: { image: string; env: readonly string[] }): object => {
      const definition = this.revision.services[name] ?? {}
      // The tasks of an address job run again and again.
      const containers = definition.kind === 'address job' ? [] : taskContainers(this.sim, `${STACK}_${name}`)
      return {
        image: this.releases.of(image) ?? /:([\w-]+)(@|$)/.exec(image)?.[1],
        version: versionOf({ env }),
        tasks: containers.map((container) => ({
          image: releaseOf(container) ?? container.files.read('/VERSION'),
          version: versionOf(container),
          files: mountedFiles(name, definition, container),
        })),
      }
    }
    return Object.fromEntries(this.#storedSpecs().map(([name, { task }]) => [name, describe(name, task!.container!)]))
  }

  /** Only the stated jobs run, and a conversion starts each task once, unless it comes with a takeover or new files. */
  #checkStarts(stdout: string, { jobs = [] }: Expected, message: string): void {
    const started = this.#started
      .splice(0)
      .map(({ service, task }) => ({ name: service.slice(STACK.length + 1), task }))
    const isJob = (name: string): boolean => (this.revision.services[name] ?? this.#services[name])?.kind === 'job'
    this.t.deepEqual(started.map(({ name }) => name).filter(isJob), jobs, message)
    if (!/^Convert /m.test(stdout) || /^(Takeover|Data .*(copy|changed))/m.test(stdout)) return
    const slots = started.map(({ name, task }) => `${name}.${task.slot}`)
    this.t.deepEqual(slots, [...new Set(slots)], message)
  }

  /** A revision keeps its specifications. Those of its jobs return only with the data. */
  #checkSpecs(line: string, message: string): void {
    const withoutRestarts = ({ task, ...spec }: ServiceSpec): unknown => ({
      ...spec,
      task: { ...task, forceUpdate: 0 },
    })
    const found = Object.fromEntries(this.#storedSpecs().map(([name, spec]) => [name, withoutRestarts(spec)]))
    const deployed = this.#specs.getOrInsert(this.revision, found)
    for (const [name, { kind }] of Object.entries(this.revision.services))
      if (kind !== 'job' || line.includes('--with-data')) this.t.deepEqual(found[name], deployed[name], message)
  }

  /** A service with one replica keeps its host name. */
  #checkHostnames(message: string): void {
    for (const [name, { kind, replicas }] of Object.entries(this.revision.services))
      for (const { task, record, id } of kind || replicas ? [] : taskContainers(this.sim, `${STACK}_${name}`)) {
        const hostname = record.config.Hostname || id
        this.t.is(hostname, this.#hostnames.getOrInsert(task.serviceId, hostname), message)
      }
  }

  /** The group has the revision's labels and standby. After a deploy, the data also has its size. */
  #checkProtection(isDeployed: boolean, message: string): void {
    const { t, sim } = this
    const group = sim.view().byName('volume', GROUP)
    if (!group || this.revision === NO_SERVICES) return
    const [found, wanted] = [group.spec!.annotations!.labels, this.revision.labels]
    for (const key of PROTECTION_LABELS) t.is(found[key], wanted[key], `${key} ${message}`)
    t.is(group.standby !== null, 'shoal.standby' in wanted, `the standby ${message}`)
    if (!isDeployed || !wanted['shoal.size']) return
    for (const { mounts, host } of sim.containers())
      for (const [name, { device }] of mounts)
        t.true(device !== host.disk.root.device, `the size of ${name} ${message}`)
  }
}

/** A command polls the cluster during the monitor period of each update, so a short one saves CPU time. */
function withShortMonitor(service: ServiceDefinition): ServiceDefinition {
  const deploy = { update_config: { monitor: '1s' }, ...(service.more?.deploy as object) }
  return service.kind ? service : { ...service, more: { ...service.more, deploy } }
}

const shortened = (text: string): string => (text.length > 100 ? `${text.slice(0, 20)} (${text.length} bytes)` : text)

/** What a container has in the mounts of its service. */
function mountedFiles(service: string, definition: ServiceDefinition, { files }: Container): Files {
  const found = mountsOf(service, definition).flatMap(({ source, target }) =>
    ['', ...files.list(target).map((name) => `/${name}`)].flatMap((path) => {
      const text = files.read(target + path)
      return text === null ? [] : [[source + path, shortened(text)]]
    }),
  )
  return Object.fromEntries(found)
}
