// What a volume's home and standby have last reported. No other node's report counts.
import type { FenceReport, GrantReport, Volume } from '#proto'
import { printable } from '../../common/printable.js'
import type { ReadView } from '../objects/store-contract.js'
import { fencesByVolumeId, grantsByVolumeId } from '../volume-model/index.js'

const TEXT_LENGTH_MAX = 300

export const fenceReport = (view: ReadView, { id, home, copyId }: Volume): FenceReport | undefined =>
  fencesByVolumeId(view.get('node', home), id).find((report) => report.copyId === copyId)

export const grantReport = (view: ReadView, { id, standby }: Volume): GrantReport | undefined =>
  grantsByVolumeId(view.get('node', standby?.nodeId ?? ''), id)[0]

export const reportedText = (text: string): string => printable(text, TEXT_LENGTH_MAX)
