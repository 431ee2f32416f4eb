import type { Rng } from '../../../../src/common/index.js'
import { pick } from '../../../integration/operations/generator.js'
import type { Behaviour } from '../model/executor.js'
import type { Simulation } from '../simulation.js'

/** Each fails within a monitor period of 5 s. */
const DEFECTS: readonly Behaviour[] = [
  { runMs: 100, exitCode: 1 },
  { runMs: 4000, exitCode: 1 },
  { runMs: 3000, exitCode: 0 },
  { failure: 'pull' },
  { failure: 'start' },
  { failure: 'health check', startMs: 3000 },
]

export const isBadImage = (image: string): boolean => image.includes(':bad')

/** Returns the reference of a new image. */
export function release(sim: Simulation, rng: Rng, isGood: boolean): string {
  const image = `app:${isGood ? 'good' : 'bad'}${sim.next('release')}`
  sim.images.set(image, isGood ? { startMs: pick(rng, [100, 3000]) } : pick(rng, DEFECTS))
  sim.log(`${image}: ${JSON.stringify(sim.images.get(image))}`)
  return image
}
