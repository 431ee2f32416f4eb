import type { VNode } from 'preact'
import type { ExplanationJson } from '../../../common/api/explanation.js'
import type { NodeView, ServiceView, TaskView } from '../../protocol.js'
import { counted } from '../format.js'
import { clusterStore } from '../state/connection.js'
import { compareNames, groupBy, isActive, isRunning, type Status } from '../state/status.js'
import { useStore } from '../state/store.js'
import { useEngine } from '../state/use-engine.js'
import { ActionDialog } from './action-dialog.js'

/** For how many services the scheduler is asked. Each answer compares all nodes. */
const CHECKED_SERVICES_MAX = 30

interface Affected {
  readonly service: ServiceView
  /** Its tasks on the node. */
  readonly tasks: readonly TaskView[]
  readonly runsElsewhere: boolean
}

/** Lists the services whose tasks a drain would stop, and whether another node can run them. */
export function DrainDialog({ node }: { node: NodeView }): VNode {
  const cluster = useStore(clusterStore)
  const byService = groupBy([...cluster.tasks.values()].filter(isActive), (task) => task.serviceId)
  const affected = [...cluster.services.values()]
    .map((service): Affected => {
      const all = byService.get(service.id) ?? []
      const tasks = all.filter((task) => task.nodeId === node.id)
      return { service, tasks, runsElsewhere: all.some((task) => task.nodeId !== node.id && isRunning(task)) }
    })
    .filter(({ tasks }) => tasks.length > 0)
    .sort((a, b) => Number(a.runsElsewhere) - Number(b.runsElsewhere) || compareNames(a.service.name, b.service.name))
  return (
    <ActionDialog
      title={`Drain ${node.hostname}?`}
      verb="Drain"
      isDestructive
      action={{ type: 'availability', nodeId: node.id, availability: 'drain' }}
    >
      <p class="muted">
        {affected.length > 0 ? 'These tasks stop.' : 'No task runs there.'} The node gets no new ones until you activate
        it.
      </p>
      {affected.length > 0 && (
        // biome-ignore lint/a11y/noNoninteractiveTabindex: it is scrolled by keyboard
        <ul class="card plan" tabIndex={0} aria-label="Affected services">
          {affected.map((a, i) => (
            <li key={a.service.id}>
              <strong>
                <bdi>{a.service.name}</bdi>
              </strong>{' '}
              <span class="muted">{counted(a.tasks.length, 'task')}</span>
              {a.service.mode.startsWith('global') ? (
                <Effect
                  tone={a.runsElsewhere ? 'neutral' : 'error'}
                  label="A global service: not replaced elsewhere."
                />
              ) : i < CHECKED_SERVICES_MAX ? (
                <Placement {...a} />
              ) : (
                <Effect tone="neutral" label="Not checked whether another node fits." />
              )}
            </li>
          ))}
        </ul>
      )}
    </ActionDialog>
  )
}

const Effect = ({ tone, label }: Status): VNode => <span class={`detail effect ${tone}`}>{label}</span>

/** Asks the scheduler where else one of the tasks could run. */
function Placement({ service, tasks, runsElsewhere }: Affected): VNode {
  const { slot, nodeId } = tasks[0]!
  const { value, error } = useEngine<ExplanationJson>(
    `/shoal/services/${encodeURIComponent(service.id)}/explain?task=${slot}`,
    null,
  )
  if (!value)
    return <Effect tone={error ? 'warning' : 'neutral'} label={error ? `Failed to check: ${error}` : 'Checking…'} />
  const others = value.Tasks.flatMap((task) => task.Nodes).filter((other) => other.NodeID !== nodeId)
  if (others.some((other) => other.Fits))
    return runsElsewhere ? (
      <Effect tone="neutral" label="Another node fits. Its other tasks keep running." />
    ) : (
      <Effect tone="warning" label="Another node fits. The service is unavailable until its task runs there." />
    )
  const reasons = new Set(
    others.flatMap((other) => other.Filters.filter((f) => !f.Fits).map((f) => f.Numbers || f.Filter)),
  )
  const why = reasons.size > 0 ? ` (${[...reasons].slice(0, 3).join('; ')})` : ''
  const effect = runsElsewhere ? 'The service runs with fewer tasks' : 'The service is unavailable'
  return <Effect tone="error" label={`No other node fits${why}. ${effect} until this node is active again.`} />
}
