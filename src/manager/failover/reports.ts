// What a volume's home and standby have last reported. No other node's report counts.
import type { FenceReport, GrantReport, Volume } from '#proto'
import { printable } from '../../common/printable.js'
import type { ReadView } from '../store/contract.js'

const TEXT_LENGTH_MAX = 300

export const fenceReport = (view: ReadView, { id, home, copyId }: Volume): FenceReport | undefined =>
  view.get('node', home)?.description?.volumeFences.find((r) => r.volumeId === id && r.copyId === copyId)

export const grantReport = (view: ReadView, { id, standby }: Volume): GrantReport | undefined =>
  view.get('node', standby?.nodeId ?? '')?.description?.volumeGrants.find((r) => r.volumeId === id)

export const reportedText = (text: string): string => printable(text, TEXT_LENGTH_MAX)
