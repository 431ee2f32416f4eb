import type { BackupShrinkage } from '#proto'
import { humanSize, timeText } from '../../common/index.js'
import { discarding, type Remedy, remedy, step } from '../../common/rules/remedy.js'
import { shortId } from './jobs.js'

/** Follows "the backup". */
export const shrinkageText = ({ previous, sizeBytes }: BackupShrinkage): string =>
  `has shrunk from ${humanSize(previous!.sizeBytes, 3)} to ${humanSize(sizeBytes, 3)}, so backup ${shortId(previous!)} of ${timeText(previous!.timeMs)} was pinned`

export const shrinkageRemedy = ({ previous }: BackupShrinkage, volume: string): Remedy =>
  remedy(
    "check the application's data",
    discarding(
      'the writes since that backup',
      step`if data is missing: shoal volume restore --snapshot ${shortId(previous!)} ${volume}`,
    ),
    step`if not: shoal backup unpin ${volume} ${shortId(previous!)}`,
  )
