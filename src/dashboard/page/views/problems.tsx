import type { VNode } from 'preact'
import { useState } from 'preact/hooks'
import type { ProblemView } from '../../protocol.js'
import { Icon } from '../components/icon.js'
import { Section } from '../components/layout.js'
import { ShowMore } from '../components/table.js'
import { Statement, Time } from '../components/values.js'
import { capitalized } from '../format.js'
import { href } from '../state/route.js'

const FIRST_PROBLEMS = 4
const MORE_PROBLEMS = 50
/** A command in a remedy ends with its clause. */
const COMMAND = /(\bshoal .+?)(?=[;,)]|$| (?:and|or|on|there|to|if|for|with) )/

export const problemsOf = (
  cluster: { problems: readonly ProblemView[] },
  type: string,
  names: readonly string[],
): ProblemView[] => cluster.problems.filter(({ subject }) => subject.type === type && names.includes(subject.name))

/** Renders nothing if there are none. */
export function Problems({ problems }: { problems: readonly ProblemView[] }): VNode | null {
  const [limit, setLimit] = useState(FIRST_PROBLEMS)
  if (problems.length === 0) return null
  return (
    <Section title="Problems">
      <div class="card problems">
        <ul>
          {problems.slice(0, limit).map((problem) => (
            <Problem key={problem.id} problem={problem} />
          ))}
        </ul>
        <ShowMore hidden={problems.length - limit} onClick={() => setLimit(limit + MORE_PROBLEMS)} />
      </div>
    </Section>
  )
}

const Problem = ({ problem }: { problem: ProblemView }): VNode => (
  <li data-problem-kind={problem.kind}>
    <Icon name="alert" />
    <div>
      <p>
        <Statement subject={problem.subject} text={problem.cause} />
      </p>
      <p class="muted remedy">
        {problem.remedy
          .split(COMMAND)
          .map((part, i) => (i % 2 === 1 ? <code key={part}>{part}</code> : i === 0 ? capitalized(part) : part))}
      </p>
    </div>
    <div class="toolbar">
      <span class="muted small">
        <Time at={problem.sinceMs} />
      </span>
      {problem.taskId && (
        <a class="button" href={href('tasks', problem.taskId)}>
          <Icon name="logs" />
          View log
        </a>
      )}
    </div>
  </li>
)
