import { type Deployment, DeploymentState, RehearsalResult, type Task, TaskState, type Volume } from '#proto'
import {
  equal,
  isDeploying,
  isLostNode,
  isReady,
  isTerminal,
  isUpdating,
  stackOf,
} from '../../../../../src/manager/objects/index.js'
import { activeCutover, closingDeployment, isStopped } from '../../../../../src/manager/project-policy/index.js'
import type { StoreEvent } from '../../../../../src/manager/store/index.js'
import type { Behaviour, Container } from '../../model/container.js'
import type { Simulation } from '../../simulation.js'
import { Client } from './client.js'
import { dataVolume, variableOf } from './database.js'
import { DeploymentChecks, enumText, operationOf } from './deployment-checks.js'
import { type CheckName, Findings } from './findings.js'
import { checkJobStop } from './job-checks.js'
import { Program } from './programs.js'
import { domainOf, imageOf, type Project, RELEASE_FILE, type Release, type ReleaseContents } from './project.js'
import { RowChecks } from './row-checks.js'
import { SchemaChecks } from './schema-checks.js'
import { UndoChecks } from './undo-checks.js'

/** What changes a project's services or data. */
export type Operation = 'deploy' | 'rehearsed deploy' | 'rollback' | 'data rollback' | 'restore' | 'failover'

/** How long after its end a fault may still fail a deployment, in ms. */
const RECOVERY_MS = 60_000

/** A generated project in the cluster: it runs the programs and the client, and gives each commit to the checks. */
export class Application {
  readonly client = new Client(this)
  readonly rows = new RowChecks(this)
  readonly undo = new UndoChecks(this)
  readonly schema = new SchemaChecks(this)
  readonly deployments = new DeploymentChecks(this)
  /** The items that the worker and the invoice job have taken on. */
  readonly acceptedWork = new Set<string>()
  invoiceRun = 0
  /** The IDs of the nodes to which the data has moved, the first one first. */
  readonly homes: string[] = []
  /** The last operation that has begun. */
  operation: Operation = 'deploy'
  /** How many commands and faults are in progress. */
  commandCount = 0
  #faultCount = 0
  #disturbedMs = Number.NEGATIVE_INFINITY
  /** Whether nothing may change the project's services, since commands are for other stacks. */
  isUnchanging = false
  /** The published releases, by the digests of their images. */
  readonly #releases = new Map<string, Release>()
  #programs: Program[] = []

  constructor(
    readonly sim: Simulation,
    readonly project: Project,
  ) {
    sim.programs.push((container) => this.#startProgram(container))
    sim.containerStarted.on((container) => this.#checkSoleWriter(container))
    sim.onCommit(({ events }) => {
      for (const event of events) this.#onEvent(event)
      if (this.deployments.all.some(({ release }) => release)) this.rows.checkLiveData()
      this.client.probe()
    })
    sim.clock.every(1000, () => {
      this.client.request()
      if (project.ingress !== 'none' || this.deployments.all.length === 0) this.client.probe()
      if (!this.isIdle()) return
      this.rows.onIdle()
      this.schema.onIdle()
    })
  }

  /** Pushes the next release, under its number and as `latest`. */
  publish(contents: ReleaseContents): Release {
    const { registry } = this.sim
    const number = this.#releases.size + 1
    const schema = (contents.lacksMigration && [...this.#releases.values()].at(-1)?.schema) || number
    const release = { ...contents, number, schema }
    const files = { [RELEASE_FILE]: JSON.stringify(release), [`/migrations/${schema}.sql`]: 'ALTER TABLE' }
    const digest = registry.publish(imageOf(this.project, release.number), { files })
    registry.tag(imageOf(this.project, 'latest'), digest)
    this.#releases.set(digest, release)
    return release
  }

  /** The release in the web server's specification. */
  storedRelease(): Release | undefined {
    const image = this.sim.service(`${this.project.name}_web`)?.spec?.task?.container?.image ?? ''
    return (
      this.#releases.get(image.split('@')[1] ?? '') ?? [...this.#releases.values()][Number(image.split(':')[1]) - 1]
    )
  }

  /** The running programs of a service, by default in production. */
  running(service: string, stack = this.project.name): Program[] {
    return this.#programs.filter(
      (program) => program.isRunning && program.service === service && program.stack === stack,
    )
  }

  /** Whether no command, fault, deployment, update, move, restore or migration is in progress. */
  isIdle(): boolean {
    if (this.commandCount + this.#faultCount > 0 || this.deployments.running) return false
    const view = this.sim.view()
    const migration = this.sim.service(`${this.project.name}_migrate`)
    return (
      !view.list('service').some(isUpdating) &&
      !view.list('volume').some(({ move, queuedMove }) => move || queuedMove) &&
      !view.list('backupJob').some(({ runs }) => runs.some(({ ended }) => !ended)) &&
      (!migration || view.tasksOfService(migration.id).every(isTerminal))
    )
  }

  /** Counts a fault as a disturbance for as long as it lasts. Without one, the disturbance is now. */
  async disturb(fault?: Promise<unknown>): Promise<void> {
    this.#faultCount++
    await fault
    this.#faultCount--
    this.#disturbedMs = this.sim.time.now
  }

  wasDisturbed(sinceMs: number): boolean {
    return this.#faultCount > 0 || this.#disturbedMs + RECOVERY_MS >= sinceMs
  }

  report(check: CheckName, message: string, tags: readonly string[] = [], operation = this.operation): void {
    const finding = { check, tags: [operation, ...tags], message: `${this.project.name}: ${message}` }
    this.sim.state(Findings).report(finding)
  }

  #startProgram(container: Container): Behaviour | undefined {
    if (variableOf(container.env, 'PROJECT') !== this.project.name) return undefined
    const program = new Program(this, container)
    this.#programs = [...this.#programs.filter((other) => !other.hasExited && other.container !== container), program]
    return program.start()
  }

  #checkSoleWriter(started: Container): void {
    const writers = this.running('db').filter(({ container }) => !container.isFenced)
    if (writers.length > 1 && writers.some(({ container }) => container === started))
      this.report('writers', `databases run on ${writers.map(({ container }) => container.host.name).join(' and ')}`)
  }

  /** The managers may stop the last ready task of the web server only when its route can be held. */
  #checkHeldStop(task: Task, old: Task): void {
    if (!isReady(old) || task.desiredState !== TaskState.TASK_SHUTDOWN || this.wasDisturbed(this.sim.time.now)) return
    const view = this.sim.view()
    const service = view.get('service', task.serviceId)
    if (!service || isStopped(service) || isLostNode(view.get('node', task.nodeId))) return
    const route = view.get('domain', domainOf(this.project))?.routes[0]
    if (!route || route.closure || route.holdLimitMs > 0 || view.tasksOfService(service.id).some(isReady)) return
    this.report('holds', 'the last ready task of the web server was stopped, but its route cannot be held')
  }

  #onEvent({ kind, action, object, old }: StoreEvent): void {
    const { name } = this.project
    if (kind === 'deployment' && object.stack === name && action !== 'remove') this.#onDeployment(object, old ?? null)
    if (kind === 'volume' && old && object.id === dataVolume(this.sim, name)?.id) this.#onVolume(object, old)
    if (kind === 'task' && old && object.serviceAnnotations?.name === `${name}_web`) this.#checkHeldStop(object, old)
    if (kind === 'task' && old) checkJobStop(this, object, old)
    if (kind !== 'service' || stackOf(object.spec) !== name) return
    if (action === 'update' && equal([object.spec, object.halt], [old?.spec, old?.halt])) return
    this.deployments.onServiceChange()
    if (this.isUnchanging)
      this.report('isolation', `a command for another stack has changed ${object.spec!.annotations!.name}`)
  }

  #onDeployment(deployment: Deployment, old: Deployment | null): void {
    if (!old) this.operation = operationOf(deployment)
    for (const checks of [this.deployments, this.rows, this.schema, this.undo]) checks.onDeployment(deployment, old)
    if (isDeploying(deployment)) return
    const { reached } = this.sim.state(Findings)
    const rehearsal = deployment.project?.rehearsal
    reached.add(`${operationOf(deployment)}: ${enumText(DeploymentState, deployment.state)}`)
    if (rehearsal && this.project.namesMigrations) reached.add('own code: rehearsed')
    const isRolling = !rehearsal && this.storedRelease()?.lacksMigration && this.operation === 'deploy'
    if (isRolling && this.sim.view().get('projectRecord', deployment.stack)?.manifest?.code.length)
      reached.add(`own code: rolling update ${enumText(DeploymentState, deployment.state)}`)
    if (rehearsal) reached.add(`rehearsal: ${enumText(RehearsalResult, rehearsal.result)}`)
  }

  #onVolume(volume: Volume, old: Volume): void {
    this.rows.onVolume(volume, old)
    if (volume.home !== old.home) this.homes.push(volume.home)
    if (volume.copyId === old.copyId || volume.lastFailover?.copyId !== volume.copyId) return
    const isInCutover = activeCutover(closingDeployment(this.sim.view(), this.project.name)) !== null
    this.sim.state(Findings).reached.add(isInCutover ? 'failover in a cutover' : 'failover')
    // A cutover keeps the standby on the release that production runs. After other operations, it may be behind.
    if (this.operation === 'rehearsed deploy') return
    this.operation = 'failover'
    this.schema.allowMismatch()
  }
}
