// The alert about a project that was stopped during a deploy, and is still stopped (docs/reference/project-commands.md).
import type { DeployRequest, Service } from '#proto'
import type { Timer } from '../../../common/index.js'
import { listText } from '../../../common/rules/incidents.js'
import { remedy, step } from '../../../common/rules/remedy.js'
import { announcePastProblem } from '../../alerts/past-problem.js'
import { type Feature, forComponent, type LoopModules } from '../../feature/index.js'
import { clusterMs, isJob, millis, WorkLoop } from '../../objects/index.js'
import type { Problem } from '../../problems/index.js'
import type { Commit, Transaction } from '../../store/index.js'
import { nameOf, serviceNamed } from '../stacks/steps.js'
import { updateRecord } from './record.js'

/** How long after such a deploy the alert is sent, in ms. A script that stops, deploys and starts needs less. */
const DELAY_MS = 15 * 60_000

export const stoppedDeploys: Feature = {
  startLoops: (modules) => [new StoppedDeployAlerts(forComponent(modules, 'projects'))],
}

/** Whether a user has stopped the whole service. `deploy --no-start` stops one only until the next deploy. */
export const isStoppedByUser = (service: Service | null): boolean =>
  Boolean(service?.halt?.all && !service.halt.untilDeploy)

/** Schedules the alert if a user has stopped all existing services of this deploy. Jobs do not count. */
export function noteStoppedDeploy(tx: Transaction, { stack, project, services }: DeployRequest): void {
  if (!project?.checkout || project.noStart) return
  const existing = services.flatMap(({ spec }) => serviceNamed(tx, stack, nameOf(spec)) ?? []).filter((s) => !isJob(s))
  if (existing.length === 0 || !existing.every(isStoppedByUser)) return
  // Further deploys do not put the alert off.
  const dueMs = tx.get('projectRecord', stack)?.stoppedDeploy?.dueMs ?? Math.ceil(clusterMs(tx.now) + DELAY_MS)
  updateRecord(tx, stack, { stoppedDeploy: { dueMs, services: existing.map(({ spec }) => nameOf(spec)) } })
}

/** Sends the alerts that are due, and drops those whose services were started. Only on the leader. */
class StoppedDeployAlerts {
  readonly #loop: WorkLoop
  #timer: Timer | null = null

  constructor(private readonly modules: Pick<LoopModules, 'store' | 'clock' | 'logger'>) {
    this.#loop = new WorkLoop(() => this.#pass(), modules)
    const onCommit = ({ events }: Commit): void => {
      if (events.some(({ kind }) => kind === 'projectRecord' || (kind === 'service' && this.#timer))) this.#loop.kick()
    }
    this.#loop.follow(modules.store, () => this.#loop.kick(), onCommit)
  }

  async stop(): Promise<void> {
    await this.#loop.stop()
    this.#timer?.cancel()
  }

  async #pass(): Promise<void> {
    const { store, clock } = this.modules
    const view = store.view()
    let delayMs = Number.POSITIVE_INFINITY
    for (const { id: stack, stoppedDeploy } of view.list('projectRecord')) {
      if (!stoppedDeploy) continue
      const remainingMs = stoppedDeploy.dueMs - clusterMs(store.now())
      if (remainingMs > 0 && stoppedDeploy.services.every((name) => isStoppedByUser(serviceNamed(view, stack, name))))
        delayMs = Math.min(delayMs, remainingMs)
      else await store.update((tx) => endStoppedDeploy(tx, stack))
    }
    this.#timer?.cancel()
    this.#timer = Number.isFinite(delayMs) ? clock.after(Math.ceil(delayMs), () => this.#loop.kick()) : null
  }
}

/** Removes the entry from the record, and sends its alert if that is due and the services are still stopped. */
function endStoppedDeploy(tx: Transaction, stack: string): void {
  const record = tx.get('projectRecord', stack)
  if (!record?.stoppedDeploy) return
  const { services, dueMs } = record.stoppedDeploy
  const isStopped = services.every((name) => isStoppedByUser(serviceNamed(tx, stack, name)))
  if (isStopped && clusterMs(tx.now) < dueMs) return
  tx.update('projectRecord', { ...record, stoppedDeploy: null })
  if (isStopped) announcePastProblem(tx, { ...stoppedProblem(stack, services), sinceMs: millis(tx.now) - DELAY_MS })
}

export const stoppedProblem = (stack: string, services: readonly string[]): Problem => ({
  kind: 'deploy_stopped',
  subject: { type: 'stack', name: stack },
  cause: `it was deployed ${DELAY_MS / 60_000} minutes ago, but ${listText(services)} ${services.length > 1 ? 'are' : 'is'} still stopped`,
  ...remedy(step`if that was not intended, run \`shoal compose -p ${stack} start\``),
})
