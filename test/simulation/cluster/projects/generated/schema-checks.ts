import { CutoverState, type Deployment } from '#proto'
import { hasRollback } from '../../../../../src/manager/objects/index.js'
import { activeCutover, closingDeployment } from '../../../../../src/manager/project-policy/index.js'
import { pointsOf, wantsPoints } from '../../../../../src/manager/volume-model/index.js'
import type { Application, Operation } from './application.js'
import { dataVolume, liveFile, readFile, UNFINISHED } from './database.js'
import type { Program } from './programs.js'

interface Cause {
  readonly operation: Operation
  readonly tags: readonly string[]
}

/** The check `schema`: no job runs on a newer schema, and no server answers on another release's. */
export class SchemaChecks {
  /** Whether an operation is in progress that may leave a release on another one's data. */
  #isMismatchAllowed = false
  /** The pairs "RELEASE on SCHEMA" that such operations have left. A rollback or an undo may return to them. */
  readonly #allowed = new Set<string>()
  /** What has left the present pair. The server may answer only during a later operation. */
  #cause: (Cause & { readonly pair: string }) | null = null
  /** The last migration that has changed production's data, and the cutover in which it has run. */
  #lastMigration: { readonly program: Program; readonly cutoverId: string | undefined } | null = null

  constructor(private readonly app: Application) {}

  /** Allows a mismatch until no operation is in progress, as for a deploy without a rehearsal. */
  allowMismatch(): void {
    this.#isMismatchAllowed = true
  }

  checkResponse(server: Program, database: Program): void {
    const release = `${server.release.schema}`
    const schema = `${readFile(database.container, 'schema')}`
    const pair = `${release} on ${schema}`
    if (release === schema || this.#isMismatchAllowed || this.#allowed.has(pair)) return
    const isOlder = Number.parseInt(schema, 10) < Number(release)
    this.#allowed.add(pair)
    const { operation, tags } = this.#cause?.pair === pair ? this.#cause : this.#presentCause()
    // Restored data lacks no job if it is newer than the release.
    if (!isOlder && operation === 'restore') return
    const message = `release ${release} has answered on schema ${schema}`
    this.app.report('schema', message, [isOlder ? 'older schema' : 'newer schema', ...tags], operation)
  }

  checkMigration(program: Program, schema: string): void {
    const { schema: number } = program.release
    if (program.service === 'migrate' && Number.parseInt(schema, 10) > number)
      this.app.report('schema', `the job of release ${number} has run on schema ${schema}`, ['job on newer schema'])
    if (schema === `${number}`) return
    const cutoverId = activeCutover(closingDeployment(this.app.sim.view(), this.app.project.name))?.id
    const last = this.#lastMigration
    if (
      cutoverId &&
      last?.cutoverId === cutoverId &&
      last.program.container.exit?.isInterrupted &&
      schema === number + UNFINISHED
    )
      this.app.report('schema', `a cutover goes on from schema ${schema}, whose migration was lost with its host`, [
        'migration resumed',
      ])
    this.#lastMigration = { program, cutoverId }
  }

  onDeployment(deployment: Deployment, old: Deployment | null): void {
    const { rehearsal } = deployment.project ?? {}
    const { rollbackTo } = deployment.options!
    if (!old && this.#isMismatchAllowed) this.#rememberPairs()
    // The plan has said that a failure would not restore the data, or a failover has taken the point.
    if (rehearsal?.restoreObstacle && (!rehearsal.cutover || rehearsal.cutover.isRepeated)) this.allowMismatch()
    // A worker has failed after the stack had opened.
    const hasFailedLate = rehearsal?.cutover?.state === CutoverState.CUTOVER_RELEASED && hasRollback(deployment)
    if (hasFailedLate && this.app.storedRelease()?.defect === 'worker exits') this.allowMismatch()
    // A rollback asks only in a project with restore points.
    const volume = dataVolume(this.app.sim, this.app.project.name)
    if (!old && rollbackTo > 0 && !deployment.dataRestore && !(volume && wantsPoints(volume))) this.allowMismatch()
  }

  onIdle(): void {
    if (this.#isMismatchAllowed) this.#rememberPairs()
    this.#isMismatchAllowed = false
    const { sim, project } = this.app
    const pair = `${this.app.storedRelease()?.schema} on ${liveFile(sim, project.name, 'schema')}`
    if (pair !== this.#cause?.pair) this.#cause = { pair, ...this.#presentCause() }
  }

  #rememberPairs(): void {
    const { app } = this
    const schema = liveFile(app.sim, app.project.name, 'schema')
    for (const release of [app.storedRelease(), ...app.running('web').map((web) => web.release)])
      this.#allowed.add(`${release?.schema} on ${schema}`)
  }

  /** The last operation. For an undo that has not restored the data, the tags say whether it had its point. */
  #presentCause(): Cause {
    const { sim, project, deployments, operation } = this.app
    const rehearsal = deployments.all.at(-1)?.deployment.project?.rehearsal
    if (operation !== 'rehearsed deploy' || !rehearsal?.cutover || !rehearsal.restoreObstacle)
      return { operation, tags: [] }
    const points = pointsOf(sim.view(), dataVolume(sim, project.name)!)
    const hasPoint = points.some(({ id }) => id === rehearsal.cutover!.id)
    return { operation, tags: ['not restored', hasPoint ? 'point exists' : 'point deleted'] }
  }
}
