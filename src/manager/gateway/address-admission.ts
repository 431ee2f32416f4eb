// Validates the labels of address jobs and of gateway nodes.

import { type Node, RestartCondition } from '#proto'
import { conflict, invalid } from '../../common/index.js'
import { printable } from '../../common/printable.js'
import {
  ADDRESS_JOB_LABEL,
  ADDRESS_TTL_MAX_MS,
  addressTtlMs,
  PUBLIC_ADDRESS_LABEL,
  PUBLIC_ADDRESSES_MAX,
  parsePublicAddresses,
} from '../../common/rules/address-job.js'
import { type Remedy, remedy, step } from '../../common/rules/remedy.js'
import type { ServiceChange } from '../feature/index.js'
import { isAddressJob, isLostNode } from '../objects/index.js'
import type { ReadView } from '../store/index.js'
import { publicAddresses } from './address-set.js'
import { nodeName, selectedNodes } from './gateway-nodes.js'

const badLabel = (label: string, value: string, remedy: string): Error =>
  invalid('badLabel', `label ${label}=${printable(value, 80)}: ${remedy}`, { label })

/** Checks a service that has the label of an address job. @throws invalid; conflict if a new one could not work */
export function admitAddressJob(view: ReadView, { old, next, isRollback }: ServiceChange): void {
  const { annotations, mode, schedule, task } = next.spec!
  const value = annotations?.labels[ADDRESS_JOB_LABEL]
  if (value === undefined || isRollback) return
  const refuse = (remedy: string): Error => badLabel(ADDRESS_JOB_LABEL, value, remedy)
  if (addressTtlMs(annotations?.labels) === null)
    throw refuse(`give a duration in whole seconds from 0s to ${ADDRESS_TTL_MAX_MS / 60_000}m, such as 30s`)
  if (mode?.replicatedJob?.totalCompletions !== 1) throw refuse('use the mode replicated-job, with one replica')
  if (schedule) throw refuse('the job runs when the gateways change, and every hour: remove its schedule')
  if (task?.restart?.condition === RestartCondition.RESTART_NONE || task?.restart?.maxAttempts)
    throw refuse(
      'the job is retried until it succeeds: use the restart condition on-failure, without a maximum of attempts',
    )
  const variable = task?.container?.env.find((entry) => /^SHOAL_GATEWAY_(IPV4|IPV6|TTL)(=|$)/.test(entry))
  if (variable) throw refuse(`Shoal sets the variable ${variable.split('=')[0]}: remove it from the service`)
  if (old && isAddressJob(old)) return
  if (!view.cluster()?.gateway?.enabled)
    throw conflict('gatewayDisabled', 'an address job needs the gateway: run shoal gateway enable first')
  const names = gatewaysWithoutAddress(view).map(nodeName)
  if (names.length > 0)
    throw conflict(
      'noPublicAddress',
      `no public address is known for gateway ${printable(names.sort().join(', '), 200)}: ${addressRemedy('NODE').remedy}`,
    )
}

/** Checks the label shoal.public-address, if an update changes it. @throws invalid */
export function admitPublicAddress(old: Node, next: Node): void {
  const value = next.spec?.annotations?.labels[PUBLIC_ADDRESS_LABEL]
  if (value === undefined || value === old.spec?.annotations?.labels[PUBLIC_ADDRESS_LABEL]) return
  if (parsePublicAddresses(value) === null)
    throw badLabel(
      PUBLIC_ADDRESS_LABEL,
      value,
      `give up to ${PUBLIC_ADDRESSES_MAX} IP addresses that clients can reach, such as 203.0.113.7,2001:db8::7`,
    )
}

/** Returns the gateways that are up, and cannot be published for lack of an address. */
export const gatewaysWithoutAddress = (view: ReadView): Node[] =>
  selectedNodes(view).filter((node) => node.description && !isLostNode(node) && publicAddresses(node).length === 0)

export const addressRemedy = (node: string): Remedy =>
  remedy(step`set the address that clients use: shoal node update --label-add ${PUBLIC_ADDRESS_LABEL}=ADDRESS ${node}`)
