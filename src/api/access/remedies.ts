// Marks the remedies that a viewer or deployer cannot carry out.
import { asksForConversion } from '../../common/rules/conversion-remedy.js'

/** The commands that remedies name, and that need the role admin. */
const ADMIN_COMMANDS = [
  'alert [a-z]+',
  'backup (pin|unpin|repair|rm|target)',
  'compose (-p \\S+ )?(create|down|rm|up)',
  'domain renew',
  'gateway (enable|disable|logs(?! --stack))',
  'image (distribute|prune)',
  'network (doctor|resize)',
  'node (add|demote|drain|key|promote|prune|rm|update)',
  'stack (allow|revoke|quota (set|rm))',
  'swarm [a-z-]+',
  'system [a-z]+',
  'user [a-z]+',
  'volume (abandon|failover|move|unfence)',
  'volume adopt(?![^`;]*--(retired|copy))',
]
const ADMIN_COMMAND = new RegExp(`\\bshoal (${ADMIN_COMMANDS.join('|')})\\b`, 'g')

/** Returns the text with a note on which of its commands need an admin, unless it says so already. */
export function withAdminNote(text: string): string {
  const commands = new Set(text.match(ADMIN_COMMAND))
  if (asksForConversion(text)) commands.delete('shoal volume move')
  if (commands.size === 0 || /\ban admin/i.test(text)) return text
  return `${text} (ask an admin for ${[...commands].map((command) => `\`${command}\``).join(', ')})`
}

/** Returns a copy of a response with that note in each field `Remedy`, and in each of its `Warnings`. */
export function withAdminNotes<T>(json: T): T {
  if (Array.isArray(json)) return json.map(withAdminNotes) as T
  if (json === null || typeof json !== 'object' || Object.getPrototypeOf(json) !== Object.prototype) return json
  const entries = Object.entries(json).map(([key, value]) => {
    if (key === 'Remedy' && typeof value === 'string') return [key, withAdminNote(value)]
    if (key === 'Warnings' && Array.isArray(value)) return [key, value.map(noteInWarning)]
    // Specs and labels get no notes, since they contain only what users have written.
    return [key, key === 'Spec' || key === 'Labels' ? value : withAdminNotes(value)]
  })
  return Object.fromEntries(entries) as T
}

/** Adds the note for deployers to a warning, which is a text or an object with a `Message`. */
function noteInWarning(warning: string | { readonly Message: string }): typeof warning {
  return typeof warning === 'string' ? withAdminNote(warning) : { ...warning, Message: withAdminNote(warning.Message) }
}
