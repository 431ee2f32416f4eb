// Fits the texts and scripts of an exercise to the lab that it runs in.
import { labDir } from '../plan.js'
import type { Exercise } from './file.js'
import { nextEnginePath } from './next-engine.js'

const NEXT_ENGINE = '$NEXT_ENGINE'

export const usesNextEngine = ({ task, setup, solution }: Exercise): boolean =>
  [task, setup, solution].some((text) => text.includes(NEXT_ENGINE))

/** Gives each lab command the lab's name. */
export const withLabName = (text: string, lab: string): string =>
  text.replace(/\bshoal lab [a-z][a-z-]*(?![a-z-]| --name)/g, `$& --name ${lab}`)

export const withNextEngine = (text: string, lab: string): string =>
  text.replaceAll(NEXT_ENGINE, nextEnginePath({ dir: labDir(lab) }))

/** A text as the student sees it. The default name is left out. */
export const forStudent = (text: string, lab: string): string =>
  withNextEngine(lab === 'lab' ? text : withLabName(text, lab), lab)
