// The flags of `alert add` for a receiver that gets email.
import { createReadStream } from 'node:fs'
import type { EmailSettingsJson } from '../../common/api/alert-receivers.js'
import { readStreamBounded } from '../../common/bounded-read.js'
import { fileText } from '../../common/file-text.js'
import { type Command, Exit } from '../command.js'
import { readPassword } from '../stdin.js'

const CA_FILE_BYTES_MAX = 512 * 1024

export interface EmailFlags {
  readonly email?: string[]
  readonly emailFrom?: string
  readonly smtp?: string
  readonly smtpCa?: string
  readonly smtpPasswordStdin?: boolean
  readonly smtpUsername?: string
}

const addAddresses = (list: string, earlier: string[] = []): string[] => [
  ...earlier,
  ...list.split(',').map((address) => address.trim()),
]

/** Adds the flags to the command. */
export const emailFlags = (command: Command): Command =>
  command
    .option('--email <address>', 'address that messages are sent to; repeat it for several', addAddresses)
    .option('--email-from <address>', 'address of the sender (default: --smtp-username, if that is an address)')
    .option('--smtp <url>', 'mail server: smtp://HOST[:587] for STARTTLS, or smtps://HOST[:465] for implicit TLS')
    .option('--smtp-ca <file>', "CA certificate of the mail server (default: the managers' CA certificates)")
    .option('--smtp-password-stdin', 'take the password for the mail server from stdin')
    .option('--smtp-username <username>', 'username for the mail server')

/** Returns the settings that the flags give, with the password and the CA file; undefined without any of the flags. */
export async function readEmailSettings(flags: EmailFlags): Promise<EmailSettingsJson | undefined> {
  const { email, emailFrom, smtp, smtpCa, smtpPasswordStdin, smtpUsername } = flags
  if ([email, emailFrom, smtp, smtpCa, smtpPasswordStdin, smtpUsername].every((flag) => flag === undefined))
    return undefined
  if (!email || !smtp) throw new Exit(1, 'alerts by email need both --email ADDRESS and --smtp URL')
  if (Boolean(smtpUsername) !== Boolean(smtpPasswordStdin))
    throw new Exit(1, 'specify both --smtp-username and --smtp-password-stdin, or neither')
  if (emailFrom === undefined && !smtpUsername?.includes('@'))
    throw new Exit(1, "give the sender's address with --email-from")
  return {
    Server: smtp,
    From: emailFrom ?? smtpUsername!,
    To: email,
    ...(smtpCa !== undefined && { CA: await readCaFile(smtpCa) }),
    ...(smtpUsername && { Username: smtpUsername, Password: await readPassword() }),
  }
}

async function readCaFile(path: string): Promise<string> {
  const content = await readStreamBounded(createReadStream(path), CA_FILE_BYTES_MAX, path).catch((e: Error) => {
    throw new Exit(1, `failed to read --smtp-ca: ${e.message}`)
  })
  const text = fileText(content)
  if (text === '') throw new Exit(1, `--smtp-ca ${path} is empty: give a certificate in PEM format`)
  return text
}
