import { CutoverState, type Deployment, DeploymentState } from '#proto'
import { isDeploying } from '../../../../../src/manager/objects/index.js'
import { activeCutover, needsCompletion } from '../../../../../src/manager/project-policy/index.js'
import type { Application, Operation } from './application.js'
import { liveFile, variableOf } from './database.js'
import { BAD_SETTING } from './project.js'

const { DEPLOYMENT_FAILED, DEPLOYMENT_ROLLED_BACK, DEPLOYMENT_ROLLBACK_FAILED } = DeploymentState

/** Why a program has failed. */
export type ErrorCause = 'defect' | 'exit without database' | 'database lost in a migration'

/** What the commits have shown of one deployment. */
export interface DeploymentRecord {
  deployment: Deployment
  readonly beganMs: number
  /** Whether it has changed a service of production, or has restarted them all. */
  hasChanged: boolean
  /** The number of the web server's release when the deployment ended. */
  release?: number | undefined
  /** How long its cutover has been in each state, in ms. */
  readonly stateMs: Map<string, number>
}

export const operationOf = ({ options, dataRestore, project }: Deployment): Operation => {
  if (dataRestore?.id === '') return 'restore'
  if (options!.rollbackTo > 0) return dataRestore ? 'data rollback' : 'rollback'
  return project?.rehearsal ? 'rehearsed deploy' : 'deploy'
}

/** The name of an enum's value without its prefix, such as "taking point". */
export function enumText(values: Readonly<Record<string, number>>, value: number | undefined): string {
  const name = Object.keys(values).find((key) => values[key] === value) ?? ''
  return name.toLowerCase().split('_').slice(1).join(' ')
}

export const cutoverStateOf = (deployment: Deployment | null): string =>
  enumText(CutoverState, deployment?.project?.rehearsal?.cutover?.state)

/** The check `outcome`: a deployment that has changed production fails only by a defect of the release, or by a fault. */
export class DeploymentChecks {
  /** The oldest first. */
  readonly all: DeploymentRecord[] = []
  /** The last time at which a program has failed, by cause. */
  readonly #errorMs = { defect: -1, 'exit without database': -1, 'database lost in a migration': -1 }
  #stateSinceMs = 0

  constructor(private readonly app: Application) {}

  get running(): DeploymentRecord | undefined {
    return this.all.findLast(({ deployment }) => isDeploying(deployment))
  }

  noteError(cause: ErrorCause): void {
    this.#errorMs[cause] = this.app.sim.time.now
  }

  /** The tags that say why programs have exited since a time, other than by their defects. */
  exitTags(sinceMs: number): string[] {
    return Object.entries(this.#errorMs).flatMap(([cause, ms]) => (cause !== 'defect' && ms >= sinceMs ? cause : []))
  }

  onServiceChange(): void {
    if (this.running) this.running.hasChanged = true
  }

  onDeployment(deployment: Deployment, old: Deployment | null): void {
    const nowMs = this.app.sim.time.now
    if (!old) this.all.push({ deployment, beganMs: nowMs, hasChanged: false, stateMs: new Map() })
    const record = this.all.findLast((other) => other.deployment.id === deployment.id)!
    record.deployment = deployment
    record.hasChanged ||= needsCompletion(deployment)
    if (activeCutover(deployment)?.state !== activeCutover(old)?.state) {
      if (activeCutover(old)) record.stateMs.set(cutoverStateOf(old), nowMs - this.#stateSinceMs)
      this.#stateSinceMs = nowMs
    }
    if (isDeploying(deployment) || (old && !isDeploying(old))) return
    record.release = this.app.storedRelease()?.number
    if (!this.app.wasDisturbed(record.beganMs)) this.#checkOutcome(record)
  }

  #checkOutcome({ deployment, beganMs, hasChanged }: DeploymentRecord): void {
    const { state, error, rollbackError } = deployment
    if (state !== DEPLOYMENT_FAILED && state !== DEPLOYMENT_ROLLED_BACK && state !== DEPLOYMENT_ROLLBACK_FAILED) return
    const isRollback = deployment.options!.rollbackTo > 0 || deployment.dataRestore !== null
    const report = (what: string, cause: string): void =>
      this.app.report('outcome', `${what}, although its programs work: ${cause}`, [what, ...this.exitTags(beganMs)])
    if (isRollback) {
      if ((hasChanged || deployment.dataRestore?.committedAt) && this.#canRun())
        report(`${deployment.dataRestore?.id === '' ? 'restore' : 'rollback'} failed`, error)
    } else if (hasChanged && this.#errorMs.defect < beganMs) report('deploy failed', error)
    else if (state === DEPLOYMENT_ROLLBACK_FAILED && this.#canRun()) report('automatic rollback failed', rollbackError)
  }

  /** Whether the stored web server works on the live data. */
  #canRun(): boolean {
    const { sim, project } = this.app
    const release = this.app.storedRelease()
    const env = sim.service(`${project.name}_web`)?.spec?.task?.container?.env ?? []
    if (!release || variableOf(env, 'SETTING') === BAD_SETTING) return false
    const hasOwnSchema = `${liveFile(sim, project.name, 'schema')}` === `${release.schema}`
    return release.defect === 'none' && (hasOwnSchema || !project.exitsOnOtherSchema)
  }
}
