// The remedy for a volume whose data lacks the size or group in its labels. Warnings of the API are plain text, so the
// command recognizes it by its wording.

const START = 'convert it with `shoal volume move '

/** Names the command that converts a volume on its host. */
export const conversionRemedy = (volume: string, host: string): string => `${START}${volume} ${host}\``

/** Whether a warning asks for a conversion, which `shoal deploy` performs itself. */
export const asksForConversion = (warning: string): boolean => warning.includes(START)
