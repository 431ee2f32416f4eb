// The README's commands that have flags, as arguments of `shoal`. Change them together with the README.
import { join } from 'node:path'
import type { Application } from './application.js'

/** A directory that all hosts of the lab share, in place of the README's NFS export. */
export const BACKUP_DIRECTORY = '/mnt/backups'

/** The README's `--email` is left out: with it, the gateway would register at Let's Encrypt. */
export const ENABLE_GATEWAY = ['gateway', 'enable']

export const addBackupTarget = (home: string): string[] => [
  ...['backup', 'target', 'add', 'main', BACKUP_DIRECTORY],
  ...['--output', join(home, 'main.key')],
]

export const protect = ({ service, domain, port, dump }: Application): string[] => [
  ...['protect', '--domain', `${service}=${domain}:${port}`, '--backup', 'daily', '--size', '3G'],
  ...['--close-port', 'all', '--rehearse', ...(dump ? ['--dump', dump] : [])],
]

export const ADD_STANDBY = ['protect', '--standby']
