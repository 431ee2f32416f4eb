import type { RefObject } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import type { TaskView } from '../../protocol.js'
import { slotOf } from '../state/status.js'

/** More tasks than this change at once without an animation. */
const ANIMATIONS_MAX = 60
const MOVE_MS = 600
const APPEAR_MS = 250
const prefersReducedMotion = matchMedia('(prefers-reduced-motion: reduce)')

/** Animates a task that appears on a node: from where its slot was before, or else by fading it in. */
export function useTaskAnimation(container: RefObject<HTMLElement | null>, tasks: readonly TaskView[]): void {
  const last = useRef<readonly TaskView[]>(tasks)
  const elementOf = (task: TaskView | undefined): Element | null | undefined =>
    task && container.current?.querySelector(`[data-task-id="${CSS.escape(task.id)}"]`)

  const lastNodes = new Map(last.current.map((task) => [task.id, task.nodeId]))
  const arrivals = tasks.filter((task) => lastNodes.get(task.id) !== task.nodeId)
  const isAnimated = arrivals.length <= ANIMATIONS_MAX && !prefersReducedMotion.matches && !document.hidden
  // The document still shows the last state here.
  const animations = (isAnimated ? arrivals : []).map((task) => {
    const slot = slotOf(task)
    const earlier = last.current.find((t) => t.id === task.id) ?? last.current.find((t) => slotOf(t) === slot)
    return { task, from: elementOf(earlier)?.getBoundingClientRect() }
  })

  useLayoutEffect(() => {
    last.current = tasks
    const placed = animations.map(({ task, from }) => {
      const element = elementOf(task)
      return { element, from, to: from && element?.getBoundingClientRect() }
    })
    for (const { element, from, to } of placed) {
      if (from && to) {
        const transform = [`translate(${from.x - to.x}px, ${from.y - to.y}px)`, 'none']
        element?.animate({ transform, zIndex: [2, 2] }, { duration: MOVE_MS, easing: 'ease-in-out' })
      } else element?.animate({ opacity: [0.3, 1] }, APPEAR_MS)
    }
  })
}
