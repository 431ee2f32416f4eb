// The check of what protects the updates of projects.
import type { CheckFinding } from '../../common/api/checklist.js'
import { type UpdateGap, unrehearsedEffect } from '../../common/api/update-safety.js'
import { remedy, step } from '../../common/rules/remedy.js'
import { POINTS_REMEDY, runningDeployment, updateSafety } from '../deploys/index.js'
import { inProject, projectOf } from '../problems/projects.js'
import { type Check, type ChecklistFacts, failed, unknown } from './contract.js'

/**
 * Checks the protection of each project's updates. It fails only for a project whose settings ask for updates that
 * are refused.
 */
export const updates: Check = (facts) => {
  const stacks = [...new Set(facts.services.map(projectOf))].filter(Boolean)
  return stacks.length === 0 ? null : stacks.flatMap((stack) => projectFindings(facts, stack))
}

function projectFindings({ view, observed }: ChecklistFacts, stack: string): CheckFinding[] {
  const safety = updateSafety({
    view,
    stack,
    manifest: view.get('projectRecord', stack)?.manifest ?? null,
    observed,
    // A deploy in progress claims the volumes, and its copy takes space.
    isPending: Boolean(runningDeployment(view, stack)),
  })
  const remedyOf = ({ Remedy }: UpdateGap) => remedy(Remedy || 'correct that')
  const effect = unrehearsedEffect(safety)
  if (effect && safety.CanRehearse)
    return safety.Gaps.map((gap) => unknown(`in stack ${stack}, ${gap.Cause}`, remedyOf(gap)))
  const subject = `the updates of stack ${stack} cannot be rehearsed`
  if (effect && safety.RestoresData)
    return safety.Gaps.map((gap) =>
      gap.Kind === 'schedule'
        ? failed(`in stack ${stack}, ${gap.Cause}`, remedyOf(gap))
        : unknown(`${subject} on a copy, but one that fails is undone with its data: ${gap.Cause}`, remedyOf(gap)),
    )
  if (effect) return safety.Gaps.map((gap) => failed(`${subject}, so ${effect}: ${gap.Cause}`, remedyOf(gap)))
  // `protect --rehearse` also turns on restore points.
  const obstacles = safety.Gaps.filter(({ Kind, Remedy }) => Kind === 'rehearsal' && Remedy !== POINTS_REMEDY)
  if (obstacles.length > 0 && !safety.RestoresData)
    return obstacles.map((gap) => unknown(`${subject}: ${gap.Cause}`, remedyOf(gap)))
  return [
    unknown(
      `the deploys of stack ${stack} are not rehearsed by default`,
      inProject(step`run \`shoal protect --rehearse\``),
    ),
  ]
}
