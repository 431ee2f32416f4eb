// The id of a volume's retired copy. It begins with the time of the retirement, so that ids sort by it.

export const retiredCopyId = (nowMs: number, suffix: string): string => `${Math.floor(nowMs)}-${suffix}`

/** In ms since 1970, by the clock of the copy's node; null if the id has another form. */
export function retirementMs(id: string): number | null {
  const [, ms] = /^(\d{1,14})-/.exec(id) ?? []
  return ms === undefined ? null : Number(ms)
}
