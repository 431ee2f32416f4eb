// The problem of a cutover whose data cannot be restored. Pure.
import { discarding, remedy, step } from '../../../common/rules/remedy.js'
import type { Problem, ProblemRule } from '../../problems/contract.js'
import { activeCutover } from '../../project-policy/index.js'

export const undoProblems: ProblemRule = (view) =>
  view.list('deployment').flatMap((deployment): Problem[] => {
    const { stack } = deployment
    const cutover = activeCutover(deployment)
    if (!cutover?.restoreError) return []
    return [
      {
        kind: 'undo_failed',
        subject: { type: 'stack', name: stack },
        cause: `is closed to clients: a deploy has failed, and its data may be half-migrated, since ${cutover.restoreError}`,
        needsOperator: true,
        ...remedy(
          step`see the backups with \`shoal backup ls\``,
          ...cutover.volumes.map(({ name }) =>
            discarding('the writes since that backup', step`restore one with \`shoal volume restore ${name}\``),
          ),
          step`or start the earlier revision on the data as it is with \`shoal stack rollback --keep-data ${stack}\``,
        ),
      },
    ]
  })
