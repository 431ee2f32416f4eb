// The exercises that come with Shoal.
import { readdirSync, statSync } from 'node:fs'
import { basename, join, resolve } from 'node:path'
import { notFound } from '../../common/errors.js'
import { didYouMean } from '../../common/suggest.js'
import { SHOAL } from '../binaries.js'

export const EXERCISES_DIR = join(SHOAL, '../../exercises')

/** The name of a file's exercise. A number at its start only sorts the files. */
export const exerciseName = (file: string): string => basename(file).replace(/^\d+-|\.ya?ml$/g, '')

/** The files, in the order in which they are meant to be done. */
export const builtInFiles = (): string[] =>
  readdirSync(EXERCISES_DIR)
    .filter((file) => file.endsWith('.yaml'))
    .sort()
    .map((file) => join(EXERCISES_DIR, file))

/** The file that the command's argument means. @throws notFound */
export function findExercise(nameOrFile: string): string {
  const files = builtInFiles()
  const builtIn = files.find((file) => exerciseName(file) === nameOrFile)
  if (builtIn) return builtIn
  if (/[/.]/.test(nameOrFile) || statSync(nameOrFile, { throwIfNoEntry: false })?.isFile()) return resolve(nameOrFile)
  const names = files.map(exerciseName)
  throw notFound(
    'noSuchExercise',
    `no exercise ${JSON.stringify(nameOrFile)}${didYouMean(nameOrFile, names)}: give a file, or one of ${names.join(', ')}`,
  )
}
