import { X509Certificate } from 'node:crypto'
import { Counter, Gauge, type Registry } from 'prom-client'
import { NodeState, TaskState } from '#proto'
import { NODE_STATES, PROTECTION_CONDITIONS, stateName } from '../api/index.js'
import { printable } from '../common/printable.js'
import { PROBLEM_KINDS, PROBLEMS } from '../common/rules/problem-kinds.js'
import { type ClusterStatus, incidentsOf, listProtection, type ServiceSummary } from '../manager/index.js'

/** Adds a manager's status to the registry of one scrape, so that removed services leave no series. */
export function collectCluster(status: ClusterStatus, registry: Registry): void {
  const gauge = (name: string, help: string, ...labelNames: string[]): Gauge =>
    new Gauge({ name, help, labelNames, registers: [registry] })
  gauge('shoal_cluster_has_leader', 'Whether this manager knows a leader (1) or not (0)').set(Number(status.hasLeader))

  const problems = gauge('shoal_problems', 'Problems that shoal status shows, by kind', 'kind')
  const starts = gauge('shoal_problem_start_timestamp_seconds', 'When each problem began', 'kind', 'type', 'name')
  const critical = gauge(
    'shoal_problem_critical',
    'Whether each problem is critical (1) or a warning (0)',
    'kind',
    'type',
    'name',
  )
  const handled = gauge(
    'shoal_problem_handled',
    'Whether an operation is about to end each problem (1) or not (0)',
    'kind',
    'type',
    'name',
  )
  const incidents = gauge('shoal_incidents', 'Groups of problems with one cause, by severity', 'severity')
  for (const { severity } of incidentsOf(status.problems)) incidents.inc({ severity })
  for (const { kind, subject, sinceMs, severity, work } of status.problems) {
    const labels = { kind, type: subject.type, name: printable(subject.name) }
    problems.inc({ kind })
    starts.set(labels, sinceMs / 1000)
    critical.set(labels, Number(severity === 'critical'))
    handled.set(labels, Number(work !== undefined))
  }
  // Without a quorum the rest is unknown, which is not the same as zero.
  if (!status.isCurrent) return
  for (const severity of ['warning', 'critical']) incidents.inc({ severity }, 0)
  for (const kind of PROBLEM_KINDS) if (!PROBLEMS[kind].onlyIn) problems.inc({ kind }, 0)

  const nodes = gauge('shoal_nodes', 'Nodes by state', 'state')
  for (const state of Object.values(NODE_STATES)) nodes.set({ state }, 0)
  for (const node of status.nodes) nodes.inc({ state: NODE_STATES[node.status?.state ?? NodeState.NODE_UNKNOWN] })

  const conditions = gauge(
    'shoal_volume_protection',
    'Whether a group or a volume with a home is in this condition (1) or not (0)',
    'volume',
    'condition',
  )
  for (const { name, protection } of status.store ? listProtection(status.store) : [])
    for (const condition of Object.values(PROTECTION_CONDITIONS))
      conditions.set(
        { volume: printable(name), condition },
        Number(condition === PROTECTION_CONDITIONS[protection.state]),
      )

  const tasks = gauge('shoal_service_tasks', 'Current tasks of a service by observed state', 'service', 'state')
  const desired = gauge('shoal_service_desired_tasks', 'Tasks that a service should run now', 'service')
  const restarts = new Counter({
    name: 'shoal_service_task_restarts_total',
    help: 'Tasks that have replaced one that exited or was rejected',
    labelNames: ['service'],
    registers: [registry],
  })
  for (const summary of status.services) {
    const service = summary.service.spec?.annotations?.name ?? ''
    tasks.set({ service, state: stateName(TaskState.TASK_RUNNING) }, 0)
    for (const [state, count] of summary.tasksByState) tasks.set({ service, state: stateName(state) }, count)
    desired.set({ service }, desiredTasks(summary))
    restarts.inc({ service }, summary.restarts)
  }
}

/** Tasks that an operator has stopped do not count. */
function desiredTasks({ service: { halt, spec }, status }: ServiceSummary): number {
  if (halt?.all) return 0
  return Math.max(0, status.desiredTasks - (spec?.mode?.replicated ? (halt?.places.length ?? 0) : 0))
}

/** Adds the expiry of this node's certificate and of the cluster's CA certificate, both in PEM. */
export function collectCertificates(
  { cert, ca }: { readonly cert: string; readonly ca: string },
  registry: Registry,
): void {
  const expiry = new Gauge({
    name: 'shoal_certificate_expiry_timestamp_seconds',
    help: 'When a certificate expires',
    labelNames: ['type'],
    registers: [registry],
  })
  for (const [type, pem] of Object.entries({ node: cert, ca }))
    if (pem) expiry.set({ type }, new X509Certificate(pem).validToDate.getTime() / 1000)
}
