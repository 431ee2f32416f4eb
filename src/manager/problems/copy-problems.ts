// Finds the problems of sealed copies, which only their own status shows. Pure.
import { labelClaims } from '../../common/rules/domain-claims.js'
import { stackOf } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { volumeObject } from '../volume-model/index.js'
import type { Problem } from './contract.js'

/** Returns the copy whose deploy, service, volume, network or domain a problem is about; "" for any other problem. */
export function copyWithProblem(view: ReadView, { kind, subject: { type, name } }: Problem): string {
  const hasDomain = (labels: Record<string, string> = {}): boolean => labelClaims(labels).some((c) => c.name === name)
  const isOf = (stack: string): boolean => {
    if (type === 'stack') return name === stack && kind !== 'copy_incomplete'
    if (type === 'service' || type === 'network') return stackOf(view.byName(type, name)?.spec) === stack
    if (type === 'volume') return stackOf(volumeObject(view, name)?.spec) === stack
    return (
      type === 'domain' &&
      view.list('service').some(({ spec }) => stackOf(spec) === stack && hasDomain(spec?.annotations?.labels))
    )
  }
  return view.list('projectRecord').find(({ id, copy }) => copy && isOf(id))?.id ?? ''
}
