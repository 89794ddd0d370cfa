// A library for LD_PRELOAD. While the file named by SLOW_READS_SWITCH exists, each pread takes a millisecond longer, as on a network disk.
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <unistd.h>

static ssize_t (*next_pread)(int, void *, size_t, off64_t);
static const char *switch_file;

__attribute__((constructor)) static void initialize(void) {
  next_pread = dlsym(RTLD_NEXT, "pread64");
  switch_file = getenv("SLOW_READS_SWITCH");
}

// Rust's `read_at` calls this function.
ssize_t pread64(int file, void *buffer, size_t length, off64_t offset) {
  if (switch_file && access(switch_file, F_OK) == 0) usleep(1000);
  return next_pread(file, buffer, length, offset);
}
