import { existsSync } from 'node:fs'
import type { Container } from '../container/container.js'
import { extraAttributes, type ForwardingDriver, type Options, refuse } from './options.js'

const JOURNAL_SOCKET = '/run/systemd/journal/socket'

/** Sends lines to systemd's journal. */
export const journald: ForwardingDriver = {
  options: [],
  check() {},
  async forward(container, options, { tag, bufferBytes }) {
    if (!existsSync(JOURNAL_SOCKET))
      refuse(
        `failed to initialize logging driver: journald is not enabled on this host: ${JOURNAL_SOCKET} does not exist`,
      )
    return {
      driver: 'journald',
      network: 'unixgram',
      address: JOURNAL_SOCKET,
      port: 0,
      format: 'unix',
      facility: 0,
      tag,
      hostname: '',
      bufferBytes,
      fields: journalFields(container, tag, extraAttributes(container, { ...options, tag: '' }) ?? {}),
    }
  },
}

/** The fields of a line, with docker's names. */
export function journalFields(container: Container, tag: string, extra: Options): Record<string, string> {
  const { id, name, imageReference } = container.record
  const fields: Record<string, string> = {
    CONTAINER_ID: id.slice(0, 12),
    CONTAINER_ID_FULL: id,
    CONTAINER_NAME: name,
    CONTAINER_TAG: tag,
    IMAGE_NAME: imageReference,
    SYSLOG_IDENTIFIER: tag,
  }
  for (const [key, value] of Object.entries(extra)) {
    // The journal accepts capital letters, digits and underscores, but no underscore at the beginning.
    const field = key
      .toUpperCase()
      .replace(/[^A-Z0-9_]/g, '_')
      .replace(/^_+/, '')
    if (field && !(field in fields)) fields[field] = value
  }
  return fields
}
