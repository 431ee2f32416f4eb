import type { Task } from '#proto'
import { clusterMs, createdMs, isLostNode, isWanted } from '../../../../../src/manager/objects/index.js'
import { isStopped } from '../../../../../src/manager/project-policy/index.js'
import type { Application } from './application.js'
import { dataVolume } from './database.js'
import { operationOf } from './deployment-checks.js'
import { Findings } from './findings.js'

/** The check `jobs`: no deploy or rollback stops a job in production that it has not started, unless it has `--interrupt-jobs`. */
export function checkJobStop(app: Application, task: Task, old: Task): void {
  if (!isWanted(old) || isWanted(task)) return
  const programs = [...app.running('migrate'), ...app.running('invoices')]
  const program = programs.find(({ container }) => container.task.id === task.id)
  const deployment = app.deployments.running?.deployment
  if (!program || !deployment || operationOf(deployment) === 'restore') return
  const view = app.sim.view()
  const service = view.get('service', task.serviceId)
  const volume = dataVolume(app.sim, app.project.name)
  const isRestarted = program.service === 'invoices' && service?.spec?.task?.forceUpdate !== task.spec?.forceUpdate
  const hasOtherCause =
    isLostNode(view.get('node', task.nodeId)) ||
    app.operation === 'failover' ||
    (service && isStopped(service)) ||
    (volume?.move && !deployment.dataRestore)
  const isOwn = program.service === 'migrate' && createdMs(task) >= clusterMs(deployment.meta?.createdAt)
  if (isRestarted || hasOtherCause || isOwn) return
  if (deployment.options!.interruptsJobs) app.sim.state(Findings).reached.add('a job is interrupted')
  else app.report('jobs', `the running job ${program.service} was stopped unasked`, [program.service])
}
