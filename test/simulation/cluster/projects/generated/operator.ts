import { DeploymentState } from '#proto'
import { stackOf } from '../../../../../src/manager/objects/index.js'
import { Checkout } from '../../operator/checkout.js'
import type { RunningCommand } from '../../operator/contract.js'
import type { Application } from './application.js'
import { dataVolume, liveFile } from './database.js'
import { Findings } from './findings.js'
import { composeFile, domainOf, imageOf, type Protection } from './project.js'

/** How long the operator waits for a command before killing it, in ms. */
const COMMAND_LIMIT_MS = 10 * 60_000
/** How long a task that has exited takes to run again, in ms. */
const RESTART_MS = 8000
/** A schedule with a run in each minute. Command lines are split at spaces. */
const EVERY_MINUTE = '*\t*\t*\t*\t*'
const REHEARSAL_FLAGS = { none: ' --no-rehearse', flag: ' --rehearse', setting: '', schedule: '' }

/** The person who deploys a project. Of a command, only the exit status counts: that is the check `status`. */
export class Operator {
  /** The release and the value of SETTING in the checkout. */
  release = 1
  setting = 'first'
  /** The start of the last backup that has succeeded, by the true clock. */
  backupMs: number | null = null
  /** The command that was started last. */
  command: RunningCommand | null = null
  readonly #checkout: Checkout

  constructor(
    readonly app: Application,
    public protection: Protection,
    laptop = 'ann',
  ) {
    this.#checkout = new Checkout(app.sim, app.project.name, {}, app.sim.laptop(laptop))
    this.save()
  }

  /** Writes the Compose file. */
  save(): void {
    const { project } = this.app
    const image = imageOf(project, this.protection.rehearsal === 'schedule' ? 'latest' : this.release)
    this.#checkout.write({ 'compose.yaml': composeFile(project, image, this.setting) })
  }

  /** Runs a command on a manager that is up, and returns its exit status. */
  async run(line: string): Promise<number> {
    const { app } = this
    const { sim } = app
    const host = sim.hosts.find(({ daemon, isConnected }) => daemon?.manager && isConnected) ?? sim.hosts[0]!
    if (app.commandCount++ > 0) void app.disturb()
    const command = this.#checkout.start(line, { host: host.name })
    const timeout = sim.clock.after(COMMAND_LIMIT_MS, () => command.kill())
    this.command = command
    const { status } = await command.ended
    timeout.cancel()
    app.commandCount--
    return status
  }

  /**
   * Runs a command that changes services or data, and returns whether it has succeeded. Status 0 needs `isStored` to be
   * true at its end. A refusal has to leave services and data unchanged.
   */
  async change(line: string, isStored: () => boolean): Promise<boolean> {
    const { app } = this
    const { sim, deployments } = app
    const before = { ms: sim.time.now, isIdle: app.isIdle(), count: deployments.all.length, state: this.#state() }
    const status = await this.run(line)
    if (status === 0 && !isStored())
      app.report('status', `shoal ${line} has exited with 0, but the store has no such success`, ['false success'])
    if (status === 0 || !before.isIdle || app.wasDisturbed(before.ms)) return status === 0
    if (deployments.all.length > before.count) return false
    sim.state(Findings).reached.add('refusal')
    if (this.#state() !== before.state)
      app.report('status', `shoal ${line} was refused, but has changed services or data`, ['refusal with a change'])
    return false
  }

  /** Runs a deploy or rollback. With `release`, its success has to leave the web server with that. */
  runDeployment(line: string, release?: number): Promise<boolean> {
    const { app } = this
    const count = app.deployments.all.length
    const hasRelease = (number: number | undefined): boolean => release === undefined || number === release
    return this.change(line, () => {
      const records = app.deployments.all.slice(count)
      // A command that has nothing to change stores no deployment.
      if (records.length === 0) return hasRelease(app.storedRelease()?.number)
      return records.some(
        ({ deployment, release }) => deployment.state === DeploymentState.DEPLOYMENT_SUCCEEDED && hasRelease(release),
      )
    })
  }

  /** Deploys the checkout. Without a rehearsal, the operator accepts that a release may run on another one's data. */
  deploy(rehearsal = this.protection.rehearsal, flags = ''): Promise<boolean> {
    this.save()
    if (rehearsal === 'none') this.app.schema.allowMismatch()
    const release = this.protection.rehearsal === 'schedule' ? undefined : this.release
    // An earlier release returns to data that a later one has migrated, which the operator has accepted before.
    const schema = Number.parseInt(`${liveFile(this.app.sim, this.app.project.name, 'schema')}`, 10)
    const choice = schema > (this.app.storedRelease()?.schema ?? schema) && schema > this.release ? ' --keep-data' : ''
    return this.runDeployment(`deploy --yes${REHEARSAL_FLAGS[rehearsal]}${flags}${choice}`, release)
  }

  /** Runs `shoal protect` with the project's domain and `protection`. */
  async protect(): Promise<boolean> {
    const { hasSize, rehearsal, hasStandby, hasHold } = this.protection
    const flags = [
      `--domain web=${domainOf(this.app.project)}:80`,
      hasSize && '--size 1G --restore-points 1d',
      rehearsal === 'setting' || rehearsal === 'schedule' ? '--rehearse' : '--no-rehearse',
      rehearsal === 'schedule' && `--updates ${EVERY_MINUTE} --min-age 0`,
      this.app.project.namesMigrations && '--migrations web=migrations',
      hasStandby && '--standby',
      hasHold && '--hold 30s',
    ]
    return (await this.run(`protect ${flags.filter(Boolean).join(' ')}`)) === 0
  }

  /** Waits until no operation is in progress and the project serves, or has had the time for that. */
  async settle(): Promise<void> {
    const { sim, client, project } = this.app
    const endMs = sim.time.now + COMMAND_LIMIT_MS
    while (!this.app.isIdle() && sim.time.now < endMs) await sim.clock.sleep(500)
    // The checks need a response, and notice once a second that the project is idle.
    const { served } = client
    const servesMs = sim.time.now + project.databaseStartMs + project.warmUpMs + RESTART_MS
    do await sim.clock.sleep(1000)
    while (client.served === served && sim.time.now < servesMs)
  }

  /** The project's specifications, and the identity of its data. */
  #state(): string {
    const { sim, project } = this.app
    const services = sim
      .view()
      .list('service')
      .filter(({ spec }) => stackOf(spec) === project.name)
    const volume = dataVolume(sim, project.name)
    return JSON.stringify([services.map(({ spec, halt }) => [spec, halt]), volume?.copyId, volume?.pointRestore?.id])
  }
}
