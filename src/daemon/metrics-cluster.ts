import { X509Certificate } from 'node:crypto'
import { Counter, Gauge, type Registry } from 'prom-client'
import { NodeState, TaskState } from '#proto'
import { NODE_STATES, stateName } from '../api/index.js'
import { printable } from '../common/printable.js'
import type { ClusterStatus, ServiceSummary } from '../manager/index.js'

/** The kinds that `shoal_problems` has from the start. Others appear with their first problem. */
const PROBLEM_KINDS = [
  'quorum_lost',
  'two_managers',
  'node_down',
  'node_rename_unconfirmed',
  'node_report_rejected',
  'node_duplicated',
  'manager_unreachable',
  'manager_not_joined',
  'address_missing',
  'manager_address_changed',
  'data_path_broken',
  'published_port_in_use',
  'routes_diverted',
  'tasks_missing',
  'crash_loop',
  'task_paused',
  'container_restarting',
  'container_unhealthy',
  'update_paused',
  'update_blocked',
  'job_failed',
  'network_nearly_full',
  'commits_failing',
  'disk_nearly_full',
  'disk_unwritable',
  'domain_failing',
  'alert_delivery_failed',
  'ingress_subnet_unsupported',
  'autoscale_at_maximum',
  'label_ignored',
  'user_expiring',
  'user_disabled',
  'access_listener_failed',
  'maintenance_paused',
  'reboot_required',
  'migration_unfinished',
  'gateway_missing',
  'gateway_not_serving',
  'gateway_node_unconfirmed',
  'gateway_outdated',
  'gateway_isolation_missing',
  'domain_label_invalid',
  'certificate_failed',
  'certificate_expiring',
  'volume_unavailable',
  'volume_data_left_behind',
  'volume_without_home',
  'volume_newer_copy',
  'backup_failed',
  'backup_overdue',
  'backup_misconfigured',
  'backup_unconfirmed',
  'backup_retention_failed',
  'restore_failed',
  'restore_waiting',
  'backup_verification_failed',
  'image_backup_failed',
  'backup_shrunk',
  'backup_unreliable',
]

/** Turns a manager's status into metrics. */
export class ClusterMetrics {
  readonly #kinds = new Set(PROBLEM_KINDS)

  /** Adds the metrics to the registry of one scrape, so that removed services leave no series. */
  collect(status: ClusterStatus, registry: Registry): void {
    const gauge = (name: string, help: string, ...labelNames: string[]): Gauge =>
      new Gauge({ name, help, labelNames, registers: [registry] })
    gauge('shoal_cluster_has_leader', 'Whether this manager knows a leader (1) or not (0)').set(
      Number(status.hasLeader),
    )

    const problems = gauge('shoal_problems', 'Problems that shoal status shows, by kind', 'kind')
    const starts = gauge('shoal_problem_start_timestamp_seconds', 'When each problem began', 'kind', 'type', 'name')
    for (const { kind, subject, sinceMs } of status.problems) {
      this.#kinds.add(kind)
      problems.inc({ kind })
      starts.set({ kind, type: subject.type, name: printable(subject.name) }, sinceMs / 1000)
    }
    // Without a quorum the rest is unknown, which is not the same as zero.
    if (!status.isCurrent) return
    for (const kind of this.#kinds) problems.inc({ kind }, 0)

    const nodes = gauge('shoal_nodes', 'Nodes by state', 'state')
    for (const state of Object.values(NODE_STATES)) nodes.set({ state }, 0)
    for (const node of status.nodes) nodes.inc({ state: NODE_STATES[node.status?.state ?? NodeState.NODE_UNKNOWN] })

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
    if (pem) expiry.set({ type }, Date.parse(new X509Certificate(pem).validTo) / 1000)
}
