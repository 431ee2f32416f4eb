// The file of `backup target add --output`. A shell's redirection would empty the only copy of an earlier key.
import { rm, writeFile } from 'node:fs/promises'
import { type Cli, Exit } from '../command.js'

const create = (path: string, text: string): Promise<void> =>
  writeFile(path, text, { flag: 'wx', mode: 0o600, flush: true })

/** @throws Exit if the file exists, or cannot be created */
export async function checkKeyFile(path: string): Promise<void> {
  await create(path, '').catch(({ code, message }: NodeJS.ErrnoException) => {
    const why = code === 'EEXIST' ? 'it exists, and may have the key of a target: choose another file' : message
    throw new Exit(1, `--output ${path}: ${why}`)
  })
  await rm(path)
}

/** If the file cannot be written, the key is printed, since the managers do not show it again. */
export async function saveKey(cli: Pick<Cli, 'out'>, path: string, key: string): Promise<void> {
  await create(path, `${key}\n`).catch(({ message }: Error) => {
    cli.out(`${key}\n`)
    throw new Exit(1, `--output ${path}: ${message}: save the printed key`)
  })
}
