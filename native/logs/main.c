// The command line of shoal-logs. Only the daemon runs it (src/worker/logs).
#include <signal.h>
#include <sys/prctl.h>

#include "logs.h"

int main(int argc, char **argv) {
  // The next daemon must be the only writer, and nobody would read a search's result.
  (void)prctl(PR_SET_PDEATHSIG, SIGKILL);
  if (argc == 2 && !strcmp(argv[1], "append")) return append_main();
  if (argc == 4 && !strcmp(argv[1], "search")) return search_main(strtoll(argv[2], NULL, 10), strtoul(argv[3], NULL, 10));
  fprintf(stderr, "usage: shoal-logs append | search UNTIL-NS TAIL\n");
  return 1;
}
