import type { AutomaticRollback } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import type { Problem, ProblemRule } from '../problems/contract.js'

/** The projects whose last release the leader has rolled back after its deploy. */
export const automaticRollbackProblems: ProblemRule = (view) =>
  view
    .list('projectRecord')
    .flatMap(({ id, automaticRollback }) => (automaticRollback ? problemOf(id, automaticRollback) : []))

function problemOf(
  stack: string,
  { failedRevision, targetRevision, cause, hasEnded, error }: AutomaticRollback,
): Problem {
  const verb = error ? 'has not been' : hasEnded ? 'was' : 'is being'
  const reason = error ? `: ${error}. The rollback began because` : ', because'
  return {
    kind: 'release_rolled_back',
    subject: { type: 'stack', name: stack },
    cause: `${verb} rolled back automatically from revision ${failedRevision} to ${targetRevision}${reason} ${cause}`,
    ...remedy(
      step`see the errors with \`shoal stack logs ${stack}\``,
      'then correct the release and deploy again. That deploy is not rolled back after it has succeeded',
    ),
  }
}
