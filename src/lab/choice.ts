// The labs of this machine, and the one that a command acts on.
import { existsSync, readdirSync } from 'node:fs'
import { join, relative } from 'node:path'
import { conflict, forbidden, notFound } from '../common/errors.js'
import { LABS_DIR } from './plan.js'
import { RECORD } from './record.js'

/** The name of a lab that was given none. */
export const DEFAULT_NAME = 'lab'

/** Returns the names of all labs, in order. A directory without a record is what an interrupted removal has left. */
export function labNames(dir = LABS_DIR): string[] {
  try {
    return readdirSync(dir)
      .filter((name) => existsSync(join(dir, name, RECORD)))
      .sort()
  } catch (e) {
    const { code } = e as NodeJS.ErrnoException
    if (code === 'ENOENT') return []
    throw code === 'EACCES' ? forbidden('needRoot', `cannot read ${dir}: run the command as root`) : e
  }
}

/** Returns the name of the lab that an engine's address belongs to, or null. The lab need not exist. */
export function labOfEngine(address: string): string | null {
  const path = /^unix:\/\/(\/.*)/.exec(address)?.[1]
  const [name, ...rest] = path ? relative(LABS_DIR, path).split('/') : []
  return name && name !== '..' && rest.length > 0 ? name : null
}

/** What decides the lab of a command without --name. */
export interface LabChoice {
  /** The lab that the current context points at, if any. */
  readonly current: string | null
  readonly labs: readonly string[]
  /** Whether the command removes the lab. It then means no other than the default one. */
  readonly removes?: boolean
}

/** Returns the lab that a command without --name acts on; pure. @throws if it may mean several */
export function chooseLab({ current, labs, removes }: LabChoice): string {
  if (current !== null && labs.includes(current)) {
    if (!removes || current === DEFAULT_NAME) return current
    throw conflict(
      'ambiguousLab',
      `without --name this removes the lab "${DEFAULT_NAME}", but the current context is that of the lab "${current}": add --name ${current} or --name ${DEFAULT_NAME}`,
    )
  }
  if (removes || labs.length === 0 || labs.includes(DEFAULT_NAME)) return DEFAULT_NAME
  const remedy = `choose one of ${labs.join(', ')} with --name`
  if (current !== null)
    throw notFound('noSuchLab', `the current context is that of the lab "${current}", which is gone: ${remedy}`)
  if (labs.length > 1) throw conflict('ambiguousLab', `there are ${labs.length} labs: ${remedy}`)
  return labs[0]!
}
