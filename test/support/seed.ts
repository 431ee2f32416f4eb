import { randomInt } from 'node:crypto'

/** The seed of randomized tests: fixed, so that only a change of the code changes a result. SHOAL_SEED replaces it. */
export const testSeed = (): number => Number(process.env.SHOAL_SEED || 11)

/** The seed of a soak, which it prints: the given one, SHOAL_SEED, or a new one. */
export function soakSeed(given: string | number | undefined = process.env.SHOAL_SEED || undefined): number {
  const seed = Number(given ?? randomInt(1, 2 ** 28))
  if (!Number.isSafeInteger(seed)) throw new Error(`invalid seed "${given}": give a whole number`)
  console.log(`seed ${seed}`)
  return seed
}
