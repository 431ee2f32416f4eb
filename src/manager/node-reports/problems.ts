import type { Node, RejectedReport } from '#proto'
import { remedy, step } from '../../common/rules/remedy.js'
import { hostnameOf, isLostNode } from '../objects/index.js'
import type { Problem, ProblemRule } from '../problems/contract.js'
import type { ReadView } from '../store/index.js'
import { HOSTNAME_LABEL, renameObjection } from './hostname.js'
import { DESCRIPTION_BYTES_MAX } from './options.js'

/** Nodes whose description the leader has not accepted as a whole. */
export const rejectedReportProblems: ProblemRule = (view) =>
  view.list('node').flatMap((node) => {
    if (node.rejected === null || isLostNode(node)) return []
    const subject = { type: 'node', name: hostnameOf(node), id: node.id } as const
    return [renameProblem(view, node, node.rejected), fieldsProblem(node.rejected)].flatMap((problem) =>
      problem ? [{ ...problem, subject }] : [],
    )
  })

type Details = Omit<Problem, 'subject'>

function renameProblem(view: ReadView, node: Node, { hostname }: RejectedReport): Details | null {
  if (hostname === '') return null
  const objection = renameObjection(view, node, hostname)
  // The operator pastes the command into a shell.
  const name = /^[\w.-]+$/.test(hostname) ? hostname : 'NAME'
  return {
    kind: 'node_rename_unconfirmed',
    cause: `reports the new host name ${hostname}, which needs confirmation${objection ? `: ${objection}` : ''}`,
    ...remedy(
      step`if you renamed the host: shoal node update --label-add ${HOSTNAME_LABEL}=${name} ${node.id}`,
      'otherwise it may be compromised',
    ),
  }
}

function fieldsProblem({ conflictingFields, oversizedFields }: RejectedReport): Details | null {
  const kind = 'node_report_rejected'
  if (conflictingFields.length > 0)
    return {
      kind,
      cause: `reports the ${conflictingFields.join(' and ')} of another node, so its earlier value stays in use`,
      ...remedy(
        step`if that node is gone, remove it with shoal node rm NODE`,
        'then restart shoald on this one',
        'otherwise this one may be compromised',
      ),
    }
  if (oversizedFields.length === 0) return null
  return {
    kind,
    cause: `reports more than ${DESCRIPTION_BYTES_MAX / 2 ** 20} MiB about itself, so the managers ignore its ${oversizedFields.join(' and ')}`,
    remedy: 'remove what the host does not need of these, such as unused volumes or long labels',
  }
}
