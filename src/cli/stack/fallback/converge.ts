import { printable } from '../../../common/printable.js'
import { hasSchedule, isJob, type ServiceStep, type State } from '../../../compose/stack/index.js'
import type { Progress } from '../../compose/progress.js'
import type { StackWatcher } from './watch.js'

/** How long a new task is watched for failures, in nanoseconds. */
const DEFAULT_MONITOR_NS = 5e9

/** Waits until a service runs the specification of its step, or a job is complete, and shows the progress. */
export async function convergeService(
  { watch, progress }: { readonly watch: StackWatcher; readonly progress: Pick<Progress, 'report'> },
  step: Pick<ServiceStep, 'do' | 'spec'>,
): Promise<State['is']> {
  const { Name, Mode, UpdateConfig } = step.spec
  const isNew = step.do !== 'keep'
  // A job that this deploy has started can still fail while it runs.
  const goals: readonly State['is'][] = ['complete', 'stopped', ...(isNew && isJob(Mode) ? [] : ['running' as const])]
  let shown = ''
  let last: State['is'] = 'waits'
  await watch.until(Name, {
    isNew,
    isMet: ({ is }) => goals.includes(is),
    forMs: Number(UpdateConfig?.Monitor ?? DEFAULT_MONITOR_NS) / 1e6,
    onState: (state, reason) => {
      last = state.is
      const text = stateText(step, state) + (reason && `: ${printable(reason)}`)
      if (text !== shown && state.is !== 'stopped' && (isNew || reason)) progress.report(`Service ${Name}`, text)
      shown = text
    },
  })
  return last
}

function stateText(step: Pick<ServiceStep, 'do' | 'spec'>, { is, done, of, isRollingBack }: State): string {
  if (is === 'complete') return hasSchedule(step.spec) ? 'Scheduled' : 'Complete'
  if (isJob(step.spec.Mode)) return `${done}/${of} complete`
  if (isRollingBack) return `${done}/${of} rolled back`
  return `${done}/${of} running${step.do === 'update' ? ' the new spec' : ''}`
}
