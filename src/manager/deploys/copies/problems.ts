// The problem of a copy that takes space without running. Pure.
import { ProjectCopyState } from '#proto'
import { discarding, remedy, step, storedRemedy } from '../../../common/rules/remedy.js'
import type { Problem, ProblemRule } from '../../problems/contract.js'
import { runningDeployment, servicesOf } from '../stacks/steps.js'

/** Copies without services, and those whose removal cannot go on. */
export const copyProblems: ProblemRule = (view) =>
  view.list('projectRecord').flatMap(({ id: stack, copy }): Problem[] => {
    if (!copy || runningDeployment(view, stack)) return []
    const problem = { kind: 'copy_incomplete', subject: { type: 'stack', name: stack } } as const
    const what = `is a copy of ${copy.source}`
    if (copy.error) return [{ ...problem, cause: `${what} whose removal cannot go on`, ...storedRemedy(copy.error) }]
    const isTemporary = copy.ownerDeploymentId !== '' || copy.state === ProjectCopyState.PROJECT_COPY_REMOVING
    if (isTemporary || servicesOf(view, stack).length > 0) return []
    const advice = remedy(
      'deploy it again with --copy-of',
      discarding('its data', step`or remove it with \`shoal stack rm --volumes ${stack}\``),
    )
    return [{ ...problem, cause: `${what} without services`, ...advice }]
  })
