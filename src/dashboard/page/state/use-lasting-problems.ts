import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { ProblemView } from '../../protocol.js'

const START_GRACE_MS = 5000

/**
 * The problems, without those of tasks that have only just begun to start. Every scaling and every step of an update has
 * such a problem for a moment, which would push the rest of the view down and up again.
 */
export function useLastingProblems(problems: readonly ProblemView[]): readonly ProblemView[] {
  const [, rerender] = useState(0)
  const shownFrom = useRef(new Map<string, number>())
  const nowMs = Date.now()
  // The engine's clock may be ahead of the browser's.
  const firstShownMs = ({ id, sinceMs }: ProblemView): number =>
    shownFrom.current.get(id) ?? Math.min(sinceMs, nowMs) + START_GRACE_MS
  const starting = problems.filter(({ kind, taskId }) => kind === 'tasks_missing' && taskId === '')
  shownFrom.current = new Map(starting.map((problem) => [problem.id, firstShownMs(problem)]))

  const nextMs = Math.min(...[...shownFrom.current.values()].filter((timeMs) => timeMs > nowMs))
  useLayoutEffect(() => {
    const timer = Number.isFinite(nextMs) ? setTimeout(() => rerender((n) => n + 1), nextMs - nowMs) : undefined
    return () => clearTimeout(timer)
  })
  return problems.filter(({ id }) => (shownFrom.current.get(id) ?? 0) <= nowMs)
}
