import { CutoverState, type Deployment } from '#proto'
import { activeCutover, closingDeployment, hasSameCopies } from '../../../../../src/manager/project-policy/index.js'
import type { Application } from './application.js'
import { Findings } from './findings.js'
import type { Program } from './programs.js'

/** The check `undo` for the services that keep running in a cutover, and for those that start late. */
export class UndoChecks {
  /** The keys that a Redis had in its memory when the update began. */
  #keys: readonly string[] = []
  /** The data stores that were running when the update began. */
  #stores: readonly Program[] = []

  constructor(private readonly app: Application) {}

  /** Checks an order that the worker has taken from its provider, and stores in this database. An undo would lose it. */
  onOrder(database: Program): void {
    const closing = closingDeployment(this.app.sim.view(), database.stack)
    const rehearsal = closing?.project?.rehearsal
    if (rehearsal?.cutover?.state !== CutoverState.CUTOVER_UPDATING || rehearsal.cutover.isRepeated) return
    // A node that was cut off may still run an earlier task, or may not have said what its tasks do.
    if (rehearsal.lateServicesNeededBy === '' && !this.app.wasDisturbed(this.app.deployments.running!.beganMs))
      this.app.report('undo', 'the worker has fetched an order while the update could be undone')
  }

  /** Checks the data that a Redis has loaded. After an undo it has each key from before the update, unless it had crashed. */
  checkRedis({ keys }: Program): void {
    const state = activeCutover(closingDeployment(this.app.sim.view(), this.app.project.name))?.state
    if (state !== CutoverState.CUTOVER_ROLLING_BACK || this.#keys.length === 0) return
    const lost = this.#keys.filter((key) => !keys.has(key))
    if (lost.length > 0) this.app.report('undo', `the undo has lost ${lost.length} keys of Redis, from ${lost[0]} on`)
    this.#reach('undo of a Redis that kept running')
  }

  onDeployment(deployment: Deployment, old: Deployment | null): void {
    const { app } = this
    const [state, before] = [activeCutover(deployment)?.state, activeCutover(old)?.state]
    if (state === before) return
    const { keptServices, lateServices } = deployment.project!.rehearsal!
    if (state === CutoverState.CUTOVER_UPDATING) {
      const [redis] = app.running('redis')
      const isUndisturbed = !app.wasDisturbed(app.deployments.running!.beganMs)
      this.#keys = redis && isUndisturbed ? [...redis.keys] : []
      this.#stores = [...app.running('db'), ...app.running('redis')]
      if (keptServices.length > 0 && app.running('db').length > 0) this.#reach('a database keeps running')
      if (lateServices.length > 0) this.#reach('a worker starts late')
    }
    if (state !== CutoverState.CUTOVER_ROLLING_BACK) return
    // A standby has its own bound on the loss, and the former home may still run its tasks.
    if (!hasSameCopies(app.sim.view(), activeCutover(deployment)!)) this.#keys = []
    else if (this.#stores.some(({ isRunning }) => isRunning))
      app.report('undo', 'a data store has kept running through an undo')
  }

  #reach(state: string): void {
    this.app.sim.state(Findings).reached.add(state)
  }
}
