// What a volume's home and standby have last reported. No other node's report counts.
import type { FenceReport, GrantReport, Node, Volume } from '#proto'
import { printable } from '../../common/printable.js'
import { isLostNode } from '../objects/index.js'
import type { ReadView } from '../objects/store-contract.js'
import { fencesByVolumeId, grantsByVolumeId } from '../volume-model/index.js'

const TEXT_LENGTH_MAX = 300

export const fenceReport = (view: ReadView, { id, home, copyId }: Volume): FenceReport | undefined =>
  fencesByVolumeId(view.get('node', home), id).find((report) => report.copyId === copyId)

export const grantReport = (view: ReadView, { id, standby }: Volume): GrantReport | undefined =>
  grantsByVolumeId(view.get('node', standby?.nodeId ?? ''), id)[0]

/** Whether the home's node is down, but its host runs. No failover follows then. */
export function runsWithoutDaemon(view: ReadView, volume: Volume): boolean {
  const home = view.get('node', volume.home)
  return home !== null && isLostNode(home) && grantReport(view, volume)?.isRenewedWithoutSnapshots === true
}

/** Returns a volume whose lease shows that the host of a node that is down still runs. */
export const runningVolumeOf = (view: ReadView, node: Node): Volume | undefined =>
  isLostNode(node) ? view.list('volume').find((v) => v.home === node.id && runsWithoutDaemon(view, v)) : undefined

export const reportedText = (text: string): string => printable(text, TEXT_LENGTH_MAX)
