// A script before the real restic, on the PATH of system tests. It gives each new repository in a directory a key
// that is quick to derive (support/fast-restic-key.ts). This module is also the program that replaces the key.
import { chmodSync, mkdtempSync, writeFileSync } from 'node:fs'
import { tmpdir } from 'node:os'
import { join } from 'node:path'
import { fileURLToPath } from 'node:url'
import { shellWord } from '../../src/common/shell-word.js'
import { useFastKey } from '../support/fast-restic-key.js'

const THIS_FILE = fileURLToPath(import.meta.url)

/** Writes the script into a new temporary directory, and returns that. */
export function writeResticWrapper(restic: string): string {
  const dir = mkdtempSync(join(tmpdir(), 'shoal-restic-'))
  const replaceKey = [process.execPath, THIS_FILE].map(shellWord).join(' ')
  const lines = [
    '#!/bin/sh',
    `case "$* $RESTIC_REPOSITORY" in "init /"*) ${shellWord(restic)} init && exec ${replaceKey}; exit ;; esac`,
    `exec ${shellWord(restic)} "$@"`,
  ]
  writeFileSync(join(dir, 'restic'), `${lines.join('\n')}\n`, { mode: 0o755 })
  chmodSync(dir, 0o755)
  return dir
}

if (process.argv[1] === THIS_FILE) await useFastKey(process.env.RESTIC_REPOSITORY!, process.env.RESTIC_PASSWORD!)
