import { remedy, step } from '../../common/rules/remedy.js'
import type { ProblemRule } from '../problems/contract.js'
import { alertState, destinationOf } from './state.js'
import { hostOf } from './webhook.js'

/** Receivers that do not get their messages. `shoal status` and the other receivers report them. */
export const receiverProblems: ProblemRule = (view) =>
  alertState(view)
    .receivers.filter((receiver) => receiver.error !== '')
    .map((receiver) => ({
      kind: 'alert_delivery_failed',
      subject: { type: 'swarm', name: '', id: receiver.id },
      cause: `alerts are not delivered to the receiver ${receiver.name} at ${hostOf(destinationOf(receiver))}: ${receiver.error}`,
      ...remedy(
        step`check it with shoal alert test ${receiver.name}`,
        step`to replace it: shoal alert rm ${receiver.name}`,
        'then add it again',
      ),
    }))
