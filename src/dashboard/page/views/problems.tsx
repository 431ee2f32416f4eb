import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import { PROBLEMS, type ProblemDefinition } from '../../../common/rules/problem-kinds.js'
import type { ProblemView, TaskView } from '../../protocol.js'
import { Icon } from '../components/icon.js'
import { Section } from '../components/layout.js'
import { ShowMore } from '../components/table.js'
import { Prose, Statement, Time } from '../components/values.js'
import { capitalized, counted } from '../format.js'
import type { Cluster } from '../state/cluster.js'
import { clusterStore } from '../state/connection.js'
import { type IncidentView, incidentContent, incidentsOf } from '../state/incidents.js'
import { incidentLogsHref } from '../state/log-search.js'
import { href } from '../state/route.js'
import { useStore } from '../state/store.js'

const FIRST_PROBLEMS = 4
const MORE_PROBLEMS = 50
const DEFINITIONS: Readonly<Record<string, ProblemDefinition | undefined>> = PROBLEMS
/** A command in a remedy is in backquotes, or ends with its clause. Older engines continue some with other words. */
const COMMAND = /(`[^`]+`|\bshoal .+?(?=[;,] |\)|$| (?:and|or|on|there|to|if|for|with) ))/

export const problemsOf = (
  cluster: { problems: readonly ProblemView[] },
  type: string,
  names: readonly string[],
): ProblemView[] => cluster.problems.filter(({ subject }) => subject.type === type && names.includes(subject.name))

/** Renders nothing if there are none. */
export function Problems({ problems }: { problems: readonly ProblemView[] }): VNode | null {
  const [limit, setLimit] = useState(FIRST_PROBLEMS)
  if (problems.length === 0) return null
  const incidents = incidentsOf(problems)
  return (
    <Section title="Problems">
      <div class="card problems">
        <ul>
          {incidents.slice(0, limit).map((incident) => (
            <Incident key={incident.key} incident={incident} />
          ))}
        </ul>
        <ShowMore hidden={incidents.length - limit} onClick={() => setLimit(limit + MORE_PROBLEMS)} />
      </div>
    </Section>
  )
}

function Incident({ incident }: { incident: IncidentView }): VNode {
  const { root, problems, severity } = incident
  const { headline, advice, shown, collapsed } = incidentContent(incident)
  const services = problems.flatMap(({ subject }) => (subject.type === 'service' ? subject.name : []))
  const startMs = problems.reduce((earliest, { sinceMs }) => Math.min(earliest, sinceMs), root.sinceMs)
  const isHandled = problems.every((problem) => problem.isHandled)
  const taskId = root.taskId || problems.find((problem) => problem.taskId)?.taskId
  const cluster = useStore(clusterStore)
  const rejected = !taskId && root.subject.type === 'service' && rejectedTask(cluster, services)
  return (
    <li data-problem-kind={root.kind} class={severity === 'critical' && !isHandled ? 'error' : 'warning'}>
      <Icon name="alert" />
      <div>
        {headline && (
          <p>
            <strong>{capitalized(headline)}</strong>
          </p>
        )}
        {advice && <p>{advice}</p>}
        {shown.map((problem) => (
          <Problem key={problem.id} problem={problem} />
        ))}
        {collapsed.length > 0 && (
          <details>
            <summary class="muted">{counted(collapsed.length, 'related problem')}</summary>
            {collapsed.map((problem) => (
              <Problem key={problem.id} problem={problem} />
            ))}
          </details>
        )}
      </div>
      <div class="toolbar">
        <span class="muted small">
          {isHandled ? 'In progress' : capitalized(severity)}
          {problems.every((problem) => problem.isSilenced) && ', silenced'} · <Time at={root.sinceMs} />
        </span>
        {(services.length > 0 || severity === 'critical') && (
          <a class="button" href={incidentLogsHref(services, startMs)}>
            <Icon name="search" />
            Logs around start
          </a>
        )}
        {taskId && (
          <a class="button" href={href('tasks', taskId)}>
            <Icon name="logs" />
            View log
          </a>
        )}
        {rejected && (
          <a class="button" href={href('tasks', rejected.id)}>
            View task
          </a>
        )}
      </div>
    </li>
  )
}

const Problem = ({ problem }: { problem: ProblemView }): VNode => (
  <div title={DEFINITIONS[problem.kind]?.meaning?.replaceAll('`', '')}>
    <p>
      <Statement subject={problem.subject} text={problem.cause} isRelative />
    </p>
    <p class="remedy">
      <span class="muted">Recommended: </span>
      <Prose text={problem.remedy} commands={COMMAND} />
    </p>
    {problem.otherSteps && (
      <details class="muted remedy">
        <summary>Other steps</summary>
        <Prose text={problem.otherSteps} commands={COMMAND} />
      </details>
    )}
  </div>
)

/** Returns the task of these services that was rejected last, as for a missing image. Problems name only tasks with a log. */
function rejectedTask({ services, tasks }: Cluster, names: readonly string[]): TaskView | undefined {
  return [...tasks.values()]
    .filter((task) => task.state === 'rejected' && task.isUpToDate)
    .filter((task) => names.includes(services.get(task.serviceId)?.name ?? ''))
    .sort((a, b) => b.sinceMs - a.sinceMs)[0]
}
