import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { TaskView } from '../../protocol.js'
import { ToggleGroup } from '../components/controls.js'
import { Icon } from '../components/icon.js'
import { Empty, Section } from '../components/layout.js'
import { Table } from '../components/table.js'
import { Badge, Link, NodeLink, Time } from '../components/values.js'
import type { Cluster } from '../state/cluster.js'
import { useMayChange } from '../state/connection.js'
import { href } from '../state/route.js'
import { compareNames, currentTasks, isRunning, taskName, taskStatus } from '../state/status.js'

const SCOPES = ['Current', 'With history'] as const

/** @param props.tasks those of a service or a node, with their history */
export function TaskTable({ cluster, tasks }: { cluster: Cluster; tasks: readonly TaskView[] }): VNode {
  const [scope, setScope] = useState<(typeof SCOPES)[number]>('Current')
  const mayChange = useMayChange()
  const current = new Set(currentTasks(cluster))
  const rows = tasks
    .filter((task) => scope !== 'Current' || current.has(task))
    .map((task) => ({ task, name: taskName(cluster, task) }))
    .sort((a, b) => compareNames(a.name, b.name) || b.task.sinceMs - a.task.sinceMs)
  return (
    <Section
      title="Tasks"
      tools={<ToggleGroup label="Tasks shown" options={SCOPES} value={scope} onChange={setScope} />}
    >
      {rows.length === 0 ? (
        <Empty icon="service" title={tasks.length === 0 ? 'No tasks' : 'No current tasks'} />
      ) : (
        <Table
          label="Tasks"
          rows={rows}
          keyOf={({ task }) => task.id}
          attributesOf={({ task }) => ({ 'data-task-id': task.id, 'data-state': task.state })}
          columns={{
            Name: ({ task, name }) => <Link to={['tasks', task.id]}>{name}</Link>,
            State: ({ task }) => (
              <>
                <Badge status={taskStatus(task)} />
                {task.error && <span class="detail muted">{task.error}</span>}
              </>
            ),
            Node: ({ task }) => <NodeLink cluster={cluster} id={task.nodeId} />,
            Image: ({ task }) => <span class="mono">{task.image}</span>,
            Since: ({ task }) => <Time at={task.sinceMs} />,
            Actions: ({ task, name }) => (
              <span class="toolbar">
                {isRunning(task) && mayChange(cluster.services.get(task.serviceId)?.stack ?? '') && (
                  <IconLink icon="terminal" label={`Terminal in ${name}`} to={href('tasks', task.id, 'terminal')} />
                )}
                <IconLink icon="logs" label={`Log of ${name}`} to={href('tasks', task.id)} />
              </span>
            ),
          }}
        />
      )}
    </Section>
  )
}

const IconLink = ({ icon, label, to }: { icon: 'terminal' | 'logs'; label: string; to: string }): VNode => (
  <a class="button quiet icon-only" href={to} aria-label={label} title={label}>
    <Icon name={icon} />
  </a>
)
