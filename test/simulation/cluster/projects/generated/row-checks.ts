import { CutoverState, type Deployment, type Volume } from '#proto'
import { activeCutover, closingDeployment } from '../../../../../src/manager/project-policy/index.js'
import type { Container } from '../../model/container.js'
import type { Application } from './application.js'
import { appendLine, linesOf, liveData, readFile } from './database.js'

interface Row {
  /** The time of its acknowledgement, by the true clock. */
  readonly atMs: number
  readonly isTunnelled: boolean
  mayBeLost: boolean
}

/** The checks `rows` and `undo`: an acknowledged row is in the live data, and no client writes while an update can be undone. */
export class RowChecks {
  /** Whether the operator has asked for the restore of a point. */
  isPointRequested = false
  /** The start of the backup whose restore the operator has asked for. */
  requestedBackupMs: number | null = null
  readonly #rows = new Map<string, Row>()
  /** The contents that were last found complete. A buffer of the simulated file system never changes. */
  #verified: Buffer | null = null
  #lastWriteMs = 0
  #updatingSinceMs = 0
  /** Whether an undo has begun whose plan has said that clients may write through a tunnel. */
  #isTunnelLossAllowed = false

  constructor(private readonly app: Application) {}

  /** Writes a row, and returns it if the database has acknowledged it. */
  write(database: Container, { isTunnelled }: Pick<Row, 'isTunnelled'>): string | null {
    const { sim, project } = this.app
    this.#verify(readFile(database, 'rows'))
    const row = `${project.name}/${sim.next('row')}`
    if (!appendLine(database, 'rows', row)) return null
    this.#lastWriteMs = sim.clock.now()
    this.#rows.set(row, { atMs: this.#lastWriteMs, isTunnelled, mayBeLost: false })
    this.#verified = readFile(database, 'rows')
    return row
  }

  /** Checks the copy that the store names. A copy has no directory for a moment while it is promoted. */
  checkLiveData(): void {
    const directory = liveData(this.app.sim, this.app.project.name)
    if (directory) this.#verify(directory.entries!.get('rows')?.data ?? null)
  }

  /** Allows the loss that a failover has stated, or that a requested restore implies. */
  onVolume(volume: Volume, old: Volume): void {
    const { lastFailover, pointRestore, copyId } = volume
    if (copyId !== old.copyId && lastFailover?.copyId === copyId)
      this.#allowLoss(this.#lastWriteMs - (lastFailover.maxLossMs ?? Number.POSITIVE_INFINITY))
    else if (copyId !== old.copyId && this.requestedBackupMs !== null) this.#allowLoss(this.requestedBackupMs)
    const isUndo = activeCutover(closingDeployment(this.app.sim.view(), this.app.project.name)) !== null
    if (pointRestore && pointRestore.id !== old.pointRestore?.id && this.isPointRequested && !isUndo)
      this.#allowLoss(pointRestore.point!.createdMs)
  }

  onDeployment(deployment: Deployment, old: Deployment | null): void {
    const state = activeCutover(deployment)?.state
    if (state === activeCutover(old)?.state) return
    if (state === CutoverState.CUTOVER_UPDATING) this.#updatingSinceMs = this.app.sim.clock.now()
    const isUndone = state === CutoverState.CUTOVER_RESTORING
    // Few updates fail once they serve, but a cancel could have undone each of them.
    const wasUndoable =
      activeCutover(old)?.state === CutoverState.CUTOVER_UPDATING && !deployment.project!.rehearsal!.restoreObstacle
    if (!isUndone && !wasUndoable) return
    const { outboundServices, deferredServices } = deployment.project!.rehearsal!
    const isTunnelAnnounced = outboundServices.some((name) => !deferredServices.includes(name))
    const [written] = [...this.#rows].filter(
      ([, { atMs, isTunnelled }]) => atMs >= this.#updatingSinceMs && !(isTunnelled && isTunnelAnnounced),
    )
    if (written) this.app.report('undo', `a client has written row ${written[0]} while the update could be undone`)
    if (isUndone) this.#isTunnelLossAllowed = isTunnelAnnounced
  }

  /** Forgets the operator's requests, once no operation is in progress. */
  onIdle(): void {
    this.isPointRequested = false
    this.requestedBackupMs = null
    this.#isTunnelLossAllowed = false
  }

  #allowLoss(fromMs: number): void {
    for (const row of this.#rows.values()) row.mayBeLost ||= row.atMs >= fromMs
  }

  #verify(data: Buffer | null): void {
    if (data === this.#verified) return
    this.#verified = data
    const stored = new Set(linesOf(data))
    const foreign = [...stored].find((row) => !row.startsWith(`${this.app.project.name}/`))
    if (foreign) this.app.report('isolation', `the data has row ${foreign} of another stack`)
    const missing = [...this.#rows].filter(([row]) => !stored.has(row))
    for (const [row] of missing) this.#rows.delete(row)
    const lost = missing.filter(([, row]) => !row.mayBeLost && !(row.isTunnelled && this.#isTunnelLossAllowed))
    if (lost[0]) this.app.report('rows', `${lost.length} acknowledged rows are lost, from ${lost[0][0]} on`)
  }
}
