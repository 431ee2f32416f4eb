import { execFileSync } from 'node:child_process'
import { cpSync, mkdirSync, writeFileSync } from 'node:fs'
import { basename, join } from 'node:path'
import { requireProgram } from '../support/skip.js'

/** Copies programs of this machine with their libraries, for /run/vm/tools on the root `build`. */
export function copyTools(dir: string, names: readonly string[]): void {
  mkdirSync(join(dir, 'lib'), { recursive: true })
  for (const name of names) {
    const program = requireProgram(name)
    const libraries = execFileSync('ldd', [program], { encoding: 'utf8' }).match(/(?<==> )\S+/g) ?? []
    for (const file of [program, ...libraries]) cpSync(file, join(dir, 'lib', basename(file)), { dereference: true })
    const script = `#!/bin/sh\nLD_LIBRARY_PATH=/run/vm/tools/lib exec /run/vm/tools/lib/${name} "$@"\n`
    writeFileSync(join(dir, name), script, { mode: 0o755 })
  }
}
