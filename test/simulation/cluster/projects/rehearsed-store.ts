// An application with a schema, a migration and clients, and what `deploy --rehearse` promises for it (docs/reference/rehearsals.md).
import { runningDeployment } from '../../../../src/manager/deploys/stacks/steps.js'
import { isWanted } from '../../../../src/manager/objects/index.js'
import { volumeName } from '../../../../src/manager/volume-model/lookup.js'
import type { Digest } from '../../../../src/runtime/index.js'
import type { Behaviour, Container } from '../model/container.js'
import { Gateways } from '../model/gateway-holds.js'
import { Checkout } from '../operator/checkout.js'
import type { Simulation } from '../simulation.js'
import { versionOf as variableOf } from './containers.js'
import { type Command, type Disturbance, runDisturbed } from './disturbance.js'
import { composeFile, EVERY_MINUTE, type Project } from './project.js'
import { eventually, settle } from './settle.js'

/** A release to deploy with `--rehearse`. It is good, fails on real rows or in production, or migrates slowly. */
export interface RehearsalStep {
  readonly rehearse: 'good' | 'rows' | 'production' | 'slow' | 'page' | 'hang' | 'port'
  /** Whether the release is an image under the same tag, which the leader deploys by its schedule. */
  readonly isScheduled?: boolean
  readonly meanwhile?: Disturbance
}

const STORE = 'store'
const DOMAIN = 'store.internal'
const IMAGE = 'registry.example.com/store:latest'
const SCHEMA = '/db/schema'
/** A page that visitors use. */
const CART = '/cart'
/** The kinds of releases that fail on the copy: in their migration, on one page, on all but the check, or before the API's port opens. */
const FAILS_ON_COPY = /(rows|page|hang|port)$/
/** The duration of a migration that outlasts the hold. */
const SLOW_MIGRATION_MS = 100_000
/** The bound that `shoal protect --standby` states, in ms. */
const FAILOVER_LOSS_MS = 120_000
/** The time for a recovery, in ms: what docs/manual/guarantees.md promises after a fault, and one more failed attempt. */
const RECOVERY_MS = 180_000
/** The time within which a scheduled update has begun, in ms. */
const SCHEDULE_WAIT_MS = 100_000

const PROJECT: Project = {
  name: STORE,
  services: {
    db: { mounts: ['db:/db'] },
    migrate: { kind: 'job', env: true, dependsOn: 'db', more: { image: IMAGE } },
    api: { env: true, dependsOn: 'migrate', more: { image: IMAGE } },
    web: {
      env: true,
      dependsOn: 'migrate',
      port: 9099,
      more: { image: IMAGE, labels: { 'shoal.domain.check': '/health' } },
    },
    tunnel: { dependsOn: 'web' },
  },
}

/** The later of the releases in the container's variable and in its image. */
const versionOf = (container: Container): string =>
  [variableOf(container), container.files.read('/RELEASE') ?? '0']
    .toSorted((a, b) => Number.parseInt(b, 10) - Number.parseInt(a, 10))
    .at(0)!

/** A release's VERSION is NUMBER-KIND. Its migration gives the data that schema, and only it can serve that data. */
export class RehearsedStore {
  #checkout: Checkout | null = null
  #version = '0-good'
  /** The time at which each write was acknowledged, by its file. */
  readonly #rows = new Map<string, number>()
  /** The versions that have run in production, and those that have answered a client. */
  readonly #started = new Set<string>()
  readonly #served = new Set<string>()
  /** The version that has acknowledged each write through the tunnel in this step, by its file. */
  readonly #tunnelled = new Map<string, string>()
  /** Whether a deployment of this step has said that clients may write through the tunnel. */
  #isTunnelAnnounced = false
  #mismatch = ''
  /** The time at which the store's data has last lost its home, if it has failed over in this step. */
  #failedOverMs: number | null = null

  constructor(private readonly sim: Simulation) {
    sim.programs.push((container) => this.#behaviourOf(container))
    sim.state(Gateways).visitedPaths.push({ Route: DOMAIN, Paths: [{ Path: CART, Requests: 10 }], ApiPaths: [] })
  }

  #database(stack = STORE): Container | undefined {
    return this.sim.containers(`${stack}_db`).find((container) => !container.isFenced)
  }

  #variable(): string {
    return variableOf(this.sim.containers(`${STORE}_web`)[0]!)
  }

  #behaviourOf(container: Container): Behaviour | undefined {
    if (container.service === `${STORE}_tunnel`) return { connectsToOutside: true }
    const [, stack = '', service] = /^(store.*)_(migrate|api|web)$/.exec(container.service) ?? []
    if (!service) return undefined
    const version = versionOf(container)
    if (stack === STORE) this.#started.add(version)
    if (service === 'api')
      return version.endsWith('port') ? { listenMs: 3_600_000, runMs: 30_000, exitCode: 1 } : { listenMs: 0 }
    if (service === 'web' && version.endsWith('page')) return { pages: { [CART]: 500 } }
    if (service === 'web' && version.endsWith('hang')) return { pages: { '/': null, [CART]: null } }
    if (service === 'web') return stack === STORE && version.endsWith('production') ? { checkStatus: 500 } : undefined
    const database = this.#database(stack)
    if (!database) return { runMs: 100, exitCode: 1 }
    const schema = database.files.read(SCHEMA) ?? '-1'
    if (schema === version || Number.parseInt(schema, 10) > Number.parseInt(version, 10)) return { runMs: 100 }
    database.files.write(SCHEMA, `${version}, unfinished`)
    if (version.endsWith('rows') && database.files.list('/db').length > 1) return { runMs: 100, exitCode: 1 }
    const runMs = version.endsWith('slow') ? SLOW_MIGRATION_MS : 2000
    this.sim.clock.after(runMs, () => {
      if (container.isRunning && database.isRunning) database.files.write(SCHEMA, version)
      else container.end(1)
    })
    return { runMs }
  }

  /** A client writes through any gateway that has the route open, the published port, or the tunnel. It reaches each task at once, also while it is cut off. */
  #write(): void {
    const isOpen = [...this.sim.state(Gateways).openDomains.values()].some((names) => names.has(DOMAIN))
    // A gateway has no route to a task that the managers have replaced, as on a node that is cut off.
    const isRouted = ({ task }: Container): boolean => {
      const stored = this.sim.view().get('task', task.id)
      return stored !== null && isWanted(stored)
    }
    const [web, database] = [this.sim.containers(`${STORE}_web`).findLast(isRouted), this.#database()]
    if (!web || !database) return
    const needsTunnel = !isOpen && web.arePortsClosed
    if (needsTunnel && !this.sim.containers(`${STORE}_tunnel`).some(isRouted)) return
    const [row, version, schema] = [`row-${this.sim.next('row')}`, versionOf(web), database.files.read(SCHEMA)]
    if (schema !== version) this.#mismatch ||= `version ${version} has answered a client with the schema ${schema}`
    try {
      database.files.write(`/db/${row}`, row)
    } catch (error) {
      if (/ENOSPC|EROFS/.test((error as NodeJS.ErrnoException).code ?? '')) return
      throw error
    }
    this.#rows.set(row, this.sim.clock.now())
    if (needsTunnel) this.#tunnelled.set(row, version)
    else this.#served.add(version)
  }

  /** Counts the writes through the tunnel like all others, unless a deployment has announced that it may discard them. */
  #countTunnelledWrites(): void {
    for (const [row, version] of this.#tunnelled)
      if (this.#isTunnelAnnounced) this.#rows.delete(row)
      else this.#served.add(version)
    this.#tunnelled.clear()
    this.#isTunnelAnnounced = false
  }

  #run(line: string, meanwhile?: Disturbance): Promise<Command> {
    return runDisturbed(this.sim, { checkout: this.#checkout!, stack: STORE }, line, meanwhile)
  }

  async #create(): Promise<void> {
    const files = { 'compose.yaml': composeFile(PROJECT), '.env': `VERSION=${this.#version}` }
    this.#checkout = new Checkout(this.sim, STORE, files)
    this.sim.registry.publish(IMAGE)
    const standby = this.sim.hosts.length > 2 ? ' --standby' : ''
    for (const line of [
      'gateway enable',
      `protect --rehearse --size 8G --domain web=${DOMAIN}:80${standby} --updates ${EVERY_MINUTE} --min-age 0`,
      'deploy',
    ]) {
      const { status, output } = await this.#run(line)
      if (status !== 0) throw new Error(`shoal ${line} has failed:\n${output}`)
    }
    await this.sim.clock.sleep(15_000)
  }

  /** Publishes a release, and follows the leader's update. Then the tag moves back. */
  async #followUpdate(version: string, meanwhile: Disturbance | undefined): Promise<Command> {
    const { sim } = this
    const running = sim.view().byName('service', `${STORE}_web`)!.spec!.task!.container!.image.split('@')[1] as Digest
    sim.registry.publish(IMAGE, { files: { '/RELEASE': version } })
    try {
      for (const endMs = sim.clock.now() + SCHEDULE_WAIT_MS; !runningDeployment(sim.view(), STORE);) {
        if (sim.clock.now() >= endMs) throw new Error(`no update to version ${version} has begun`)
        await sim.clock.sleep(200)
      }
      return await this.#run(`stack wait ${STORE}`, meanwhile)
    } finally {
      sim.registry.tag(IMAGE, running)
    }
  }

  /** Deploys a release under a writing client. @throws if a check fails */
  async rehearse({ rehearse: kind, meanwhile, isScheduled }: RehearsalStep): Promise<Command> {
    const { sim } = this
    if (!this.#checkout) await this.#create()
    const [before, version] = [this.#version, `${sim.next('release')}-${kind}`]
    this.#checkout!.write({ '.env': `VERSION=${isScheduled ? this.#variable() : version}` })
    this.#failedOverMs = null
    const load = sim.clock.every(1000, () => this.#write())
    const stopWatching = sim.onCommit(({ events }) => {
      for (const e of events)
        if (e.kind === 'deployment' && e.object.project?.rehearsal?.outboundServices.includes(`${STORE}_tunnel`))
          this.#isTunnelAnnounced = true
        else if (
          e.kind === 'volume' &&
          volumeName(e.object) === `${STORE}_data.group` &&
          e.old &&
          e.old.copyId !== e.object.copyId
        )
          this.#failedOverMs = sim.clock.now()
    })
    try {
      await sim.clock.sleep(2000)
      const command = await (isScheduled
        ? this.#followUpdate(version, meanwhile)
        : this.#run(`deploy --rehearse${kind === 'hang' ? ' --wait-timeout 3m' : ''}`, meanwhile))
      await settle(sim, command.isDisturbed ? 10_000 : 0)
      await eventually(sim, RECOVERY_MS, () => this.#leftover() ?? this.#outage())
      this.#version = versionOf(sim.containers(`${STORE}_web`)[0]!)
      this.#countTunnelledWrites()
      const error = this.#dataError() || this.#resultError(command, { before, version })
      if (error) throw new Error(`${error}:\n${command.output}`)
      return command
    } finally {
      load.cancel()
      stopWatching()
    }
  }

  #leftover(): string | undefined {
    const view = this.sim.view()
    const names = [
      ...(['service', 'network', 'volume', 'secret', 'config'] as const).flatMap((kind) =>
        view.list(kind).map(({ spec }) => spec?.annotations?.name ?? ''),
      ),
      ...view.list('node').flatMap(({ description }) => description?.volumes.map(({ name }) => name) ?? []),
      ...view.list('projectRecord').map(({ id }) => id),
      ...this.sim.containers().map(({ service }) => service),
    ]
    const left = names.find((name) => name.includes(`${STORE}-rehearsal`))
    return left === undefined ? undefined : `${left} is left of a copy`
  }

  #outage(): string | undefined {
    const closed = [...this.sim.state(Gateways).openDomains].find(
      ([host, names]) => host.name.startsWith('m') && !names.has(DOMAIN),
    )
    if (closed) return `the gateway on ${closed[0].name} still holds the requests`
    if (this.sim.containers(`${STORE}_web`).some(({ arePortsClosed }) => arePortsClosed))
      return `the port of ${STORE}_web is still closed`
    const stopped = ['db', 'web', 'tunnel'].find((service) => this.sim.containers(`${STORE}_${service}`).length !== 1)
    return stopped === undefined ? undefined : `${STORE}_${stopped} has no running task`
  }

  #dataError(): string {
    const { files } = this.#database()!
    const schema = files.read(SCHEMA)
    if (schema !== this.#version) return `version ${this.#version} runs with the schema ${schema}`
    const endMs = this.#failedOverMs
    for (const [row, atMs] of this.#rows) {
      if (files.read(`/db/${row}`) !== null) continue
      if (endMs === null || atMs > endMs || atMs < endMs - 2 * FAILOVER_LOSS_MS)
        return `the acknowledged ${row} is lost`
      this.#rows.delete(row)
    }
    return this.#mismatch
  }

  #resultError(
    { line, status, output, isDisturbed }: Command,
    { before, version }: Record<'before' | 'version', string>,
  ): string {
    const isGood = /good|slow/.test(version)
    const isLive = this.#version === version
    if (!isLive && this.#version !== before) return `version ${this.#version} runs after ${before} and ${version}`
    if (!isLive && this.#served.has(version)) return `version ${version} has answered a client, and was undone`
    if (FAILS_ON_COPY.test(version) && this.#started.has(version)) return `version ${version} has run in production`
    // `stack wait` may report another deploy, which has superseded the update.
    const isSuccess = status === 0 && (line.startsWith('deploy') || !isDisturbed)
    if (!isGood && (isLive || isSuccess)) return `version ${version} has passed`
    if (isLive && /The data is as before|Production was not changed/.test(output)) return `version ${version} is live`
    if (isSuccess && !isLive) return `version ${version} is not live after its success`
    if (isDisturbed) return ''
    const verdict = isGood
      ? /it started in \d|Converged/
      : FAILS_ON_COPY.test(version)
        ? /has failed on a copy/
        : /The data is as before/
    return verdict.test(output) && isGood === (status === 0) ? '' : `version ${version} has the wrong verdict`
  }
}
