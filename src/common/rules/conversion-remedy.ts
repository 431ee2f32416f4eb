// The remedy for a volume whose data lacks the size or group in its labels. Warnings of the API are plain text, so the
// command recognizes it by its wording.

import { type SafeStep, step } from './remedy.js'

const START = 'convert it with `shoal volume move '

/** Why a volume has to be converted, with the command. */
export interface PendingConversion {
  readonly cause: string
  readonly conversion: SafeStep
}

/** Names the command that converts a volume on its host. `effect` continues the sentence. */
export const conversionStep = (volume: string, host: string, effect = ''): SafeStep =>
  step`convert it with \`shoal volume move ${volume} ${host}\`${effect}`

/** Whether a warning asks for a conversion, which `shoal deploy` performs itself. */
export const asksForConversion = (warning: string): boolean => warning.includes(START)
