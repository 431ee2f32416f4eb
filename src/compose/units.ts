/** Rounds to single precision, and returns the shortest decimal for that number. */
export function singlePrecision(value: number): number {
  for (let digits = 1; digits < 9; digits++) {
    const short = Number(value.toPrecision(digits))
    if (Math.fround(short) === Math.fround(value)) return short
  }
  return Number(Math.fround(value).toPrecision(9))
}
