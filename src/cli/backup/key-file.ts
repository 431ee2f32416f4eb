// The file in which `backup target add` saves a new key. It never replaces one, which may be the only copy of an earlier key.
import { existsSync, mkdirSync, realpathSync, rmSync, writeFileSync } from 'node:fs'
import { homedir, tmpdir } from 'node:os'
import { dirname, join, resolve } from 'node:path'
import { type Cli, Exit } from '../command.js'
import { shoalConfigDir } from '../config-file.js'
import { isCiJob } from '../stdin.js'

/** The files that mark the directory of a project. */
const PROJECT_FILES = ['compose.yaml', 'compose.yml', 'docker-compose.yml', 'docker-compose.yaml', 'Dockerfile']

const create = (path: string, text: string): void => writeFileSync(path, text, { flag: 'wx', mode: 0o600, flush: true })
const keyDirectory = (): string => join(shoalConfigDir(), 'backup-keys')

/** @throws Exit in a CI job, whose configuration directory would be deleted with the only copy of the key */
export function requireLastingKeyDirectory(): void {
  if (isCiJob())
    throw new Exit(
      1,
      "the target's key would be lost with this CI job, so the target was not added: save the key with --output FILE, and keep that file, or give a key with --key-file",
    )
}

/** Checks the value of `--output`. @throws Exit if the file is in a project's directory, exists, or cannot be created */
export function checkKeyFile(path: string): void {
  try {
    create(path, '')
  } catch (caught) {
    const { code, message } = caught as NodeJS.ErrnoException
    const why = code === 'EEXIST' ? 'it exists, and may have the key of a target: choose another file' : message
    throw new Exit(1, `--output ${path}: ${why}`)
  }
  rmSync(path)
  const directory = dirname(resolve(path))
  const marker = findProjectFile(directory) ?? findProjectFile(realpathSync(directory))
  if (marker)
    throw new Exit(
      1,
      `--output ${path}: it is in the project of ${marker}, from where it could reach an image or a repository: choose a file elsewhere, or omit --output to save the key in ${keyDirectory()}`,
    )
}

/** Looks for a project's file in a directory and above it. A stray one in the home directory or in /tmp does not cover all below. */
function findProjectFile(directory: string): string | undefined {
  const found = PROJECT_FILES.map((name) => join(directory, name)).find((file) => existsSync(file))
  const parent = dirname(directory)
  return found ?? (['/', homedir(), tmpdir()].includes(parent) ? undefined : findProjectFile(parent))
}

/**
 * Saves a target's key in `output`, or else in the configuration directory, and says where. The key is printed only
 * if it cannot be saved, since the managers do not show it again.
 *
 * @throws Exit if `output` cannot be written
 */
export function saveKey(
  cli: Pick<Cli, 'out' | 'err'>,
  { target, key, output, isTerminal }: { target: string; key: string; output: string | undefined; isTerminal: boolean },
): void {
  const advice = 'Keep a copy outside the cluster, as in a password manager: every restore on new hosts needs it.'
  try {
    const path = output ?? unusedKeyPath(target)
    create(path, `${key}\n`)
    cli.err(`Target ${target} added. Its key is in ${path}. ${advice}\n`)
    if (output === undefined && !isTerminal)
      cli.err(
        'WARNING: the key is not printed, since a log would keep it: read that file, or choose one with --output\n',
      )
  } catch (caught) {
    const { message } = caught as Error
    cli.out(`${key}\n`)
    if (output !== undefined) throw new Exit(1, `--output ${output}: ${message}: save the printed key`)
    cli.err(`Target ${target} added. Its key is only printed (${message}). ${advice}\n`)
  }
}

/** Creates the directory of keys, and returns a new file in it. Several swarms may have a target of this name. */
function unusedKeyPath(target: string): string {
  mkdirSync(keyDirectory(), { recursive: true, mode: 0o700 })
  for (let number = 1; ; number++) {
    const path = join(keyDirectory(), `${target}${number > 1 ? `-${number}` : ''}.key`)
    if (!existsSync(path)) return path
  }
}
