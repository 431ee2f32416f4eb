// The daemon that an exercise upgrades to: this installation, under a higher version number.
import { cpSync, mkdirSync, readdirSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs'
import { join } from 'node:path'
import { SHOALD } from '../binaries.js'
import type { LabPlan } from '../plan.js'

const VERSION_FILE = 'build/src/version.json'
/** The daemon finds its version from the real paths of these files, so they cannot be links. */
const COPIED = ['bin/shoald', 'build/bundle', 'build/src/daemon', VERSION_FILE]

const topOf = ({ dir }: Pick<LabPlan, 'dir'>): string => join(dir, 'next.version')

export const nextEnginePath = (plan: Pick<LabPlan, 'dir'>): string => join(topOf(plan), 'bin/shoald')

function mirror(from: string, to: string, below = ''): void {
  mkdirSync(join(to, below))
  for (const path of readdirSync(join(from, below)).map((name) => join(below, name))) {
    if (COPIED.includes(path)) cpSync(join(from, path), join(to, path), { recursive: true })
    else if (COPIED.some((copied) => copied.startsWith(`${path}/`))) mirror(from, to, path)
    else symlinkSync(join(from, path), join(to, path))
  }
}

export function createNextEngine(plan: LabPlan): void {
  const top = topOf(plan)
  rmSync(top, { recursive: true, force: true })
  mirror(join(SHOALD, '../..'), top)
  const file = join(top, VERSION_FILE)
  const build = JSON.parse(readFileSync(file, 'utf8')) as { version: string }
  const version = build.version.replace(/^(\d+\.\d+\.)(\d+).*/, (_, start, patch) => `${start}${Number(patch) + 1}-lab`)
  writeFileSync(file, JSON.stringify({ sourceVersion: build.version, ...build, version }))
}
