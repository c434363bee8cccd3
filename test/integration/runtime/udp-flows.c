/* Runs in a guest: sends one datagram from each of 3,000 ports to the lab's server for them. */
#include <arpa/inet.h>
#include <unistd.h>

int main(void) {
  struct sockaddr_in to = {AF_INET, htons(9), {inet_addr("198.51.100.7")}};
  for (int port = 10000; port < 13000; port++) {
    struct sockaddr_in from = {AF_INET, htons(port)};
    int fd = socket(AF_INET, SOCK_DGRAM, 0);
    if (bind(fd, (void *)&from, sizeof from) || sendto(fd, "x", 1, 0, (void *)&to, sizeof to) != 1) return 1;
    close(fd);
    /* Queues would drop most of a burst. */
    usleep(500);
  }
}
