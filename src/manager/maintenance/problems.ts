import { MaintenanceKind, OperationState, StepPhase } from '#proto'
import { remedy, step, storedRemedy } from '../../common/rules/remedy.js'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import { REBOOT_OVERDUE_MS } from './options.js'

const NOUNS: Readonly<Record<MaintenanceKind, string>> = {
  [MaintenanceKind.KIND_UPGRADE]: 'upgrade',
  [MaintenanceKind.KIND_ROLLBACK]: 'rollback',
  [MaintenanceKind.KIND_REBOOT]: 'reboot',
}

export const pausedProblems: ProblemRule = (view) => {
  const { operation, unfinalized } = view.cluster()?.maintenance ?? {}
  if (operation?.state !== OperationState.OPERATION_PAUSED) return []
  const { kind, command, message, changedMs } = operation
  const alternative =
    kind === MaintenanceKind.KIND_UPGRADE && unfinalized
      ? ['upgrade', '--rollback']
      : [kind === MaintenanceKind.KIND_REBOOT ? 'reboot' : 'upgrade', '--cancel']
  return [
    {
      kind: 'maintenance_paused',
      subject: { type: 'swarm', name: '' },
      cause: `the ${NOUNS[kind]} is paused: ${message}`,
      ...storedRemedy(`correct that and resume with: ${command}; or run: shoal swarm ${alternative.join(' ')}`),
      sinceMs: changedMs,
    },
  ]
}

export const rebootProblems: ProblemRule = (view, nowMs) => {
  const operation = view.cluster()?.maintenance?.operation
  const steps = operation?.kind === MaintenanceKind.KIND_REBOOT ? operation.steps : []
  return view.list('node').flatMap((node): Problem[] => {
    const sinceMs = node.description?.maintenance?.rebootRequiredMs ?? 0
    if (sinceMs <= 0 || nowMs - sinceMs < REBOOT_OVERDUE_MS || isLostNode(node)) return []
    const name = hostnameOf(node)
    const skipped = steps.find(({ nodeId, phase }) => nodeId === node.id && phase === StepPhase.STEP_SKIPPED)
    return [
      {
        kind: 'reboot_required',
        subject: { type: 'node', name, id: node.id },
        cause: `has required a reboot for more than a week${skipped ? `; the last reboot skipped it: ${skipped.note}` : ''}`,
        ...remedy(step`shoal swarm reboot ${name}`),
        sinceMs,
      },
    ]
  })
}
