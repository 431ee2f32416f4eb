import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { TaskView } from '../../protocol.js'
import { Icon } from '../components/icon.js'
import { Empty, Notice, Result } from '../components/layout.js'
import { ShowMore, Table } from '../components/table.js'
import { Badge, Link, None } from '../components/values.js'
import { capitalized } from '../format.js'
import { href } from '../state/route.js'
import { useEngine } from '../state/use-engine.js'

const PAGE_TASKS = 50

interface Explanation {
  readonly Remarks: readonly string[]
  readonly Tasks: readonly TaskExplanation[]
}

interface TaskExplanation {
  readonly Name: string
  readonly State: string
  readonly Why: string
  readonly ExitedTaskID?: string
  readonly Nodes: readonly {
    readonly NodeID: string
    readonly Hostname: string
    readonly Fits: boolean
    readonly TasksOfService: number
    readonly Tasks: number
    readonly IsFailing: boolean
    readonly Filters: readonly { readonly Filter: string; readonly Fits: boolean; readonly Numbers: string }[]
  }[]
}

/** What `shoal service explain` prints: why each task is where it is, or does not run. */
export function Explain({ serviceId, tasks }: { serviceId: string; tasks: readonly TaskView[] }): VNode {
  const version = tasks.map((task) => task.id + task.state + task.error).join()
  const explanation = useEngine<Explanation>(`/shoal/services/${encodeURIComponent(serviceId)}/explain`, version)
  const [limit, setLimit] = useState(PAGE_TASKS)
  return (
    <Result of={explanation}>
      {({ Remarks, Tasks }) => (
        <div class="section">
          {Remarks.map((remark) => (
            <Notice key={remark} tone="neutral">
              {capitalized(remark)}
            </Notice>
          ))}
          {Tasks.length === 0 && <Empty icon="service" title="The service has no tasks" />}
          {Tasks.toSorted((a, b) => Number(a.State === 'running') - Number(b.State === 'running'))
            .slice(0, limit)
            .map((task, i) => (
              <ExplainedTask key={task.Name} task={task} isFirst={i === 0} />
            ))}
          <ShowMore hidden={Tasks.length - limit} onClick={() => setLimit(limit + PAGE_TASKS)} />
        </div>
      )}
    </Result>
  )
}

function ExplainedTask({ task, isFirst }: { task: TaskExplanation; isFirst: boolean }): VNode {
  const [isOpen, setIsOpen] = useState(isFirst)
  return (
    <div class="card explained">
      <div class="section-header">
        <div>
          <h2>
            <bdi>{task.Name}</bdi>
            {task.State && <Badge status={{ tone: task.State === 'running' ? 'ok' : 'warning', label: task.State }} />}
          </h2>
          <p class="muted">{capitalized(task.Why)}</p>
        </div>
        <div class="toolbar">
          {task.ExitedTaskID && (
            <a class="button" href={href('tasks', task.ExitedTaskID)}>
              <Icon name="logs" />
              View log
            </a>
          )}
          {task.Nodes.length > 0 && (
            <button type="button" class="button quiet" aria-expanded={isOpen} onClick={() => setIsOpen(!isOpen)}>
              <Icon name="chevron" />
              {task.Nodes.filter((node) => node.Fits).length} of {task.Nodes.length} nodes fit
            </button>
          )}
        </div>
      </div>
      {isOpen && task.Nodes.length > 0 && (
        <Table
          label={`Nodes for ${task.Name}`}
          rows={task.Nodes}
          keyOf={(node) => node.NodeID}
          columns={{
            Node: (node) => <Link to={['nodes', node.NodeID]}>{node.Hostname}</Link>,
            Result: (node) => (
              <>
                <Badge status={node.Fits ? { tone: 'ok', label: 'fits' } : { tone: 'error', label: 'does not fit' }} />
                {node.IsFailing && <span class="detail muted">Lowest priority: the service keeps failing here</span>}
              </>
            ),
            Tasks: (node) => `${node.TasksOfService} of this service, ${node.Tasks} in total`,
            Filters: (node) =>
              node.Filters.length === 0 ? (
                <None />
              ) : (
                node.Filters.map((filter) => (
                  <p key={filter.Filter} class={`check ${filter.Fits ? 'ok' : 'error'}`}>
                    <Icon name={filter.Fits ? 'check' : 'close'} />
                    <span>
                      <span class="visually-hidden">{filter.Fits ? 'Passes' : 'Fails'} </span>
                      {filter.Filter} <span class="muted">{filter.Numbers}</span>
                    </span>
                  </p>
                ))
              ),
          }}
        />
      )}
    </div>
  )
}
