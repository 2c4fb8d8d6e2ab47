/* Many producers of single records, and consumers at the end of the log, from one thread that costs almost nothing.
 *
 *   small_requests_load PORT TOPIC PARTITIONS PRODUCERS CONSUMERS SECONDS plain|idempotent
 *
 * Each client has its own connection to 127.0.0.1:PORT, and one partition of an existing topic that no other program
 * writes to. A producer sends one record of 100 B with acks=all, and waits for the response. After SECONDS the
 * producers stop, and the consumers read the rest. Prints one JSON object.
 *
 * plain:      Produce v7 without a producer id, and Fetch v4.
 * idempotent: Produce v13 with sequence numbers, and Fetch v18 in an incremental fetch session. Both use topic ids.
 *
 * Any error code, offset out of order or closed connection ends the program with status 1.
 */
#include <arpa/inet.h>
#include <errno.h>
#include <netinet/tcp.h>
#include <signal.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <time.h>
#include <unistd.h>

enum { PRODUCE = 0, FETCH = 1, LIST_OFFSETS = 2, METADATA = 3, INIT_PRODUCER_ID = 22 };
enum { COORDINATOR_LOAD_IN_PROGRESS = 14, LATEST = -1, FINAL_EPOCH = -1 };
enum { VALUE_BYTES = 100, FETCH_BYTES = 1 << 20, RESPONSE_BYTES_MAX = 2 << 20, TOPIC_BYTES_MAX = 249 };
enum { LATENCY_US_MAX = 1 << 22, CLIENTS_MAX = 10000, GRACE_SECONDS = 60 };

struct partition {
    int32_t leader_epoch;
    int64_t start_offset; /* the log end offset before the run */
    int64_t acknowledged;
};

struct client {
    int socket;
    char id[24];
    bool is_consumer;
    int32_t partition;
    int32_t correlation_id;
    uint8_t *response;
    size_t received;
    /* A producer: */
    int64_t producer_id;
    int16_t producer_epoch;
    int32_t sequence;
    int64_t sent_us;
    /* A consumer: */
    int32_t session_id;
    int32_t session_epoch;
    int64_t session_offset; /* the fetch offset that the broker's session has */
    /* The lowest offset that the next acknowledged or fetched record may have. */
    int64_t offset;
};

static int port, partition_count, producer_count, consumer_count;
static const char *topic;
static uint8_t topic_id[16];
static bool idempotent;
static struct partition *partitions;
static struct client *producers, *consumers;
static int64_t acknowledged, consumed, fetches, lag_max;
static uint32_t latency_counts[LATENCY_US_MAX + 1];

static _Noreturn void fail(const char *format, ...) {
    va_list arguments;
    va_start(arguments, format);
    vfprintf(stderr, format, arguments);
    va_end(arguments);
    fputc('\n', stderr);
    exit(1);
}

static void *allocate(size_t count, size_t size) {
    void *memory = calloc(count + 1, size);
    if (!memory) fail("out of memory");
    return memory;
}

static int64_t clock_us(clockid_t clock) {
    struct timespec t;
    clock_gettime(clock, &t);
    return (int64_t)t.tv_sec * 1000000 + t.tv_nsec / 1000;
}

/* Encoding. One request is built at a time. `flexible` tells whether it, or the response being read, is in KIP-482's
 * format. */

static uint8_t request[1024], *out;
static bool flexible;

static void store(uint8_t *place, int size, int64_t value) {
    for (int i = 0; i < size; i++) place[i] = (uint8_t)((uint64_t)value >> 8 * (size - 1 - i));
}

static void put(int size, int64_t value) {
    store(out, size, value);
    out += size;
}

static void put_bytes(const void *bytes, size_t size) {
    memcpy(out, bytes, size);
    out += size;
}

static void put_varint(uint32_t value) {
    for (; value > 127; value >>= 7) put(1, value | 128);
    put(1, value);
}

/* The length of an array or a string, which has `size` bytes unless the version is flexible. -1 is null. */
static void put_length(int size, int64_t length) {
    if (flexible) put_varint((uint32_t)(length + 1));
    else put(size, length);
}

static void put_string(const char *text) {
    put_length(2, (int64_t)strlen(text));
    put_bytes(text, strlen(text));
}

static void put_tags(void) {
    if (flexible) put_varint(0);
}

/* Begins the list of topics of a Produce or Fetch request, up to the fields of its only partition. */
static void put_partition(int32_t partition) {
    put_length(4, 1);
    if (flexible) put_bytes(topic_id, sizeof topic_id);
    else put_string(topic);
    put_length(4, 1);
    put(4, partition);
}

static void begin_request(struct client *client, int api_key, int version, bool is_flexible) {
    out = request + 4;
    put(2, api_key);
    put(2, version);
    put(4, ++client->correlation_id);
    flexible = false; /* The client id is never compact. */
    put_string(client->id);
    flexible = is_flexible;
    put_tags();
}

static void send_request(struct client *client) {
    put_tags();
    store(request, 4, out - request - 4);
    if (send(client->socket, request, (size_t)(out - request), MSG_NOSIGNAL) != out - request)
        fail("%s: send: %s", client->id, strerror(errno));
}

static uint32_t crc32c(const uint8_t *bytes, const uint8_t *end) {
    static uint32_t table[256];
    if (!table[1]) {
        for (uint32_t i = 0; i < 256; i++) {
            table[i] = i;
            for (int bit = 0; bit < 8; bit++) table[i] = table[i] >> 1 ^ (table[i] & 1 ? 0x82f63b78 : 0);
        }
    }
    uint32_t crc = UINT32_MAX;
    while (bytes < end) crc = crc >> 8 ^ table[(crc ^ *bytes++) & 255];
    return ~crc;
}

/* Decoding */

static const uint8_t *in, *in_end;

static const uint8_t *skip(int64_t size) {
    if (size < 0 || size > in_end - in) fail("a response is truncated");
    in += size;
    return in - size;
}

static int64_t load(const uint8_t *place, int size) {
    int64_t value = (int8_t)place[0];
    for (int i = 1; i < size; i++) value = value * 256 + place[i];
    return value;
}

static int64_t take(int size) { return load(skip(size), size); }

static int64_t take_varint(void) {
    int64_t value = 0;
    for (int shift = 0; shift < 35; shift += 7) {
        uint8_t byte = *skip(1);
        value |= (int64_t)(byte & 127) << shift;
        if (byte < 128) return value;
    }
    fail("a varint is too long");
}

/* Null counts as empty. */
static int64_t take_length(int size) {
    int64_t length = flexible ? take_varint() - 1 : take(size);
    return length < 0 ? 0 : length;
}

static void skip_string(void) { skip(take_length(2)); }

static void skip_tags(void) {
    for (int64_t count = flexible ? take_varint() : 0; count > 0; count--) {
        take_varint();
        skip(take_varint());
    }
}

static void expect(const char *field, int64_t found, int64_t expected) {
    if (found != expected) fail("%s is %lld, expected %lld", field, (long long)found, (long long)expected);
}

/* Reads a topic with one partition, up to the partition's error code. */
static void take_partition(int32_t partition) {
    if (!flexible) skip_string();
    else if (memcmp(skip(sizeof topic_id), topic_id, sizeof topic_id)) fail("a response has another topic id");
    expect("the number of partitions", take_length(4), 1);
    expect("the partition", take(4), partition);
}

/* Reads from the socket once. Returns true if the response is complete; its body is then next to be taken. */
static bool receive(struct client *client, bool is_flexible) {
    ssize_t size = recv(client->socket, client->response + client->received, RESPONSE_BYTES_MAX - client->received, 0);
    if (size <= 0) fail("%s: %s", client->id, size ? strerror(errno) : "the broker closed the connection");
    client->received += (size_t)size;
    if (client->received < 4) return false;
    int64_t expected = 4 + load(client->response, 4);
    if (expected > RESPONSE_BYTES_MAX) fail("a response has %lld bytes", (long long)expected);
    if ((int64_t)client->received < expected) return false;
    expect("the number of received bytes", (int64_t)client->received, expected);
    client->received = 0;
    in = client->response + 4;
    in_end = client->response + expected;
    flexible = is_flexible;
    expect("the correlation id", take(4), client->correlation_id);
    skip_tags();
    return true;
}

/* Before and after the run */

static void call(struct client *client) {
    send_request(client);
    while (!receive(client, flexible)) continue;
}

static void open_client(struct client *client, const char *role, int number) {
    struct sockaddr_in address = {.sin_family = AF_INET, .sin_port = htons((uint16_t)port)};
    address.sin_addr.s_addr = htonl(INADDR_LOOPBACK);
    int on = 1;
    client->socket = socket(AF_INET, SOCK_STREAM, 0);
    if (client->socket < 0 || connect(client->socket, (struct sockaddr *)&address, sizeof address) ||
        setsockopt(client->socket, IPPROTO_TCP, TCP_NODELAY, &on, sizeof on))
        fail("127.0.0.1:%d: %s", port, strerror(errno));
    snprintf(client->id, sizeof client->id, "%s-%d", role, number);
    client->response = allocate(RESPONSE_BYTES_MAX, 1);
    client->partition = number % partition_count;
    client->offset = partitions[client->partition].start_offset;
}

static void read_metadata(struct client *client) {
    begin_request(client, METADATA, 12, true);
    put_length(4, 1);
    put_bytes(topic_id, sizeof topic_id); /* still zero */
    put_string(topic);
    put_tags();
    put(1, false); /* allow_auto_topic_creation */
    put(1, false); /* include_topic_authorized_operations */
    call(client);
    skip(4); /* throttle_time_ms */
    for (int64_t brokers = take_length(4); brokers > 0; brokers--) {
        skip(4);       /* node_id */
        skip_string(); /* host */
        skip(4);       /* port */
        skip_string(); /* rack */
        skip_tags();
    }
    skip_string(); /* cluster_id */
    skip(4);       /* controller_id */
    expect("the number of topics", take_length(4), 1);
    expect("the error code of Metadata", take(2), 0);
    skip_string();
    memcpy(topic_id, skip(sizeof topic_id), sizeof topic_id);
    skip(1); /* is_internal */
    expect("the number of partitions", take_length(4), partition_count);
    for (int i = 0; i < partition_count; i++) {
        expect("the error code of a partition in Metadata", take(2), 0);
        int64_t partition = take(4);
        if (partition < 0 || partition >= partition_count) fail("Metadata has partition %lld", (long long)partition);
        skip(4); /* leader_id */
        partitions[partition].leader_epoch = (int32_t)take(4);
        for (int list = 0; list < 3; list++) skip(4 * take_length(4)); /* replicas: all, in sync, offline */
        skip_tags();
    }
}

static int64_t end_offset(struct client *client, int32_t partition) {
    begin_request(client, LIST_OFFSETS, 1, false);
    put(4, -1); /* replica_id */
    put_partition(partition);
    put(8, LATEST);
    call(client);
    expect("the number of topics", take_length(4), 1);
    take_partition(partition);
    expect("the error code of ListOffsets", take(2), 0);
    skip(8); /* timestamp */
    return take(8);
}

static void init_producer_id(struct client *producer) {
    for (;; usleep(20000)) {
        begin_request(producer, INIT_PRODUCER_ID, 1, false);
        put_length(2, -1); /* transactional_id */
        put(4, 60000);     /* transaction_timeout_ms */
        call(producer);
        skip(4); /* throttle_time_ms */
        int64_t error_code = take(2);
        if (error_code == COORDINATOR_LOAD_IN_PROGRESS) continue;
        expect("the error code of InitProducerId", error_code, 0);
        producer->producer_id = take(8);
        producer->producer_epoch = (int16_t)take(2);
        return;
    }
}

/* Producers */

static void put_batch(const struct client *producer) {
    enum { RECORD_BYTES = VALUE_BYTES + 7, BATCH_BYTES = 61 + 2 + RECORD_BYTES };
    int64_t now_ms = clock_us(CLOCK_REALTIME) / 1000;
    put_length(4, BATCH_BYTES);
    put(8, 0); /* base offset */
    put(4, BATCH_BYTES - 12);
    put(4, -1); /* partition leader epoch */
    put(1, 2);  /* magic */
    uint8_t *crc = out;
    out += 4;
    put(2, 0); /* attributes */
    put(4, 0); /* last offset delta */
    put(8, now_ms);
    put(8, now_ms);
    put(8, idempotent ? producer->producer_id : -1);
    put(2, idempotent ? producer->producer_epoch : -1);
    put(4, idempotent ? producer->sequence : -1);
    put(4, 1);                    /* records */
    put_varint(2 * RECORD_BYTES); /* The varints of a record are zigzag-encoded. */
    put(3, 0);                    /* attributes, timestamp delta, offset delta */
    put_varint(1);                /* a null key */
    put_varint(2 * VALUE_BYTES);
    memset(out, 'x', VALUE_BYTES);
    out += VALUE_BYTES;
    put_varint(0); /* headers */
    store(crc, 4, crc32c(crc + 4, out));
}

static void send_produce(struct client *producer) {
    begin_request(producer, PRODUCE, idempotent ? 13 : 7, idempotent);
    put_length(2, -1); /* transactional_id */
    put(2, -1);        /* acks */
    put(4, 30000);     /* timeout_ms */
    put_partition(producer->partition);
    put_batch(producer);
    put_tags();
    put_tags();
    producer->sent_us = clock_us(CLOCK_MONOTONIC);
    send_request(producer);
}

static void take_produce(struct client *producer, int64_t now_us) {
    expect("the number of topics", take_length(4), 1);
    take_partition(producer->partition);
    expect("the error code of Produce", take(2), 0);
    int64_t offset = take(8);
    if (offset < producer->offset) fail("%s: offset %lld is out of order", producer->id, (long long)offset);
    producer->offset = offset + 1;
    producer->sequence++;
    partitions[producer->partition].acknowledged++;
    acknowledged++;
    int64_t latency_us = now_us - producer->sent_us;
    latency_counts[latency_us < LATENCY_US_MAX ? latency_us : LATENCY_US_MAX]++;
}

/* Consumers */

static void begin_fetch(struct client *client) {
    begin_request(client, FETCH, idempotent ? 18 : 4, idempotent);
    if (!flexible) put(4, -1); /* replica_id */
    put(4, 500);               /* max_wait_ms */
    put(4, 1);                 /* min_bytes */
    put(4, FETCH_BYTES);
    put(1, 0); /* isolation_level */
}

static void send_fetch(struct client *consumer) {
    begin_fetch(consumer);
    put_partition(consumer->partition);
    put(8, consumer->offset);
    put(4, FETCH_BYTES);
    send_request(consumer);
}

/* As in Java's consumer, an incremental fetch names the partition only if its offset has changed (KIP-227). */
static void send_session_fetch(struct client *consumer) {
    begin_fetch(consumer);
    put(4, consumer->session_id);
    put(4, consumer->session_epoch);
    if (consumer->session_epoch > 0 && consumer->session_offset == consumer->offset) {
        put_length(4, 0);
    } else {
        put_partition(consumer->partition);
        put(4, partitions[consumer->partition].leader_epoch);
        put(8, consumer->offset);
        put(4, -1); /* last_fetched_epoch */
        put(8, -1); /* log_start_offset */
        put(4, FETCH_BYTES);
        put_tags();
        put_tags();
    }
    put_length(4, 0); /* forgotten_topics_data */
    put_string("");   /* rack_id */
    consumer->session_epoch++;
    consumer->session_offset = consumer->offset;
    send_request(consumer);
}

/* Otherwise repeated runs would fill the broker's cache of sessions. */
static void close_session(struct client *client, int32_t session_id) {
    begin_fetch(client);
    put(4, session_id);
    put(4, FINAL_EPOCH);
    put_length(4, 0); /* topics */
    put_length(4, 0); /* forgotten_topics_data */
    put_string("");   /* rack_id */
    call(client);
    skip(4); /* throttle_time_ms */
    expect("the error code of the last Fetch", take(2), 0);
}

static void take_fetch(struct client *consumer) {
    fetches++;
    skip(4); /* throttle_time_ms */
    if (flexible) {
        expect("the error code of Fetch", take(2), 0);
        consumer->session_id = (int32_t)take(4);
        if (!consumer->session_id) fail("%s: the broker has not created a fetch session", consumer->id);
    }
    int64_t topics = take_length(4);
    if (flexible && !topics) return;
    expect("the number of topics", topics, 1);
    take_partition(consumer->partition);
    expect("the error code of a partition in Fetch", take(2), 0);
    skip(flexible ? 24 : 16); /* high_watermark, last_stable_offset, log_start_offset */
    expect("the number of aborted transactions", take_length(4), 0);
    if (flexible) skip(4); /* preferred_read_replica */
    int64_t size = take_length(4);
    in = skip(size);
    in_end = in + size;
    /* The size limit may have cut the last batch. */
    while (in_end - in >= 12 && in_end - in >= 12 + load(in + 8, 4)) {
        expect("the offset of a fetched batch", take(8), consumer->offset++);
        skip(take(4));
        consumed++;
    }
}

/* The number of acknowledged records that a consumer has not read. */
static int64_t lag(const struct client *consumer) {
    const struct partition *partition = &partitions[consumer->partition];
    return partition->start_offset + partition->acknowledged - consumer->offset;
}

static bool consumers_are_done(void) {
    for (int i = 0; i < consumer_count; i++)
        if (lag(&consumers[i]) > 0) return false;
    return true;
}

/* The run */

static void send_next(struct client *client) {
    if (!client->is_consumer) send_produce(client);
    else if (idempotent) send_session_fetch(client);
    else send_fetch(client);
}

static void start(int epoll, struct client *client) {
    struct epoll_event event = {.events = EPOLLIN, .data.ptr = client};
    if (epoll_ctl(epoll, EPOLL_CTL_ADD, client->socket, &event)) fail("epoll: %s", strerror(errno));
    send_next(client);
}

/* Returns the seconds from the first request to the last acknowledgement. */
static double run(double seconds) {
    int epoll = epoll_create1(0), producing = producer_count;
    for (int i = 0; i < consumer_count; i++) start(epoll, &consumers[i]);
    int64_t began_us = clock_us(CLOCK_MONOTONIC), acknowledged_us = began_us;
    for (int i = 0; i < producer_count; i++) start(epoll, &producers[i]);
    while (producing || !consumers_are_done()) {
        struct epoll_event events[256];
        int count = epoll_wait(epoll, events, 256, -1);
        if (count < 0 && errno != EINTR) fail("epoll: %s", strerror(errno));
        for (int i = 0; i < count; i++) {
            struct client *client = events[i].data.ptr;
            if (!receive(client, idempotent)) continue;
            if (client->is_consumer) {
                if (lag(client) > lag_max) lag_max = lag(client);
                take_fetch(client);
                send_next(client);
                continue;
            }
            acknowledged_us = clock_us(CLOCK_MONOTONIC);
            take_produce(client, acknowledged_us);
            if ((double)(acknowledged_us - began_us) < seconds * 1e6) send_next(client);
            else producing--;
        }
    }
    return (double)(acknowledged_us - began_us) / 1e6;
}

static double percentile_ms(int percent) {
    int64_t rank = acknowledged * percent / 100;
    int us = 0;
    while ((rank -= latency_counts[us]) >= 0) us++;
    return us / 1e3;
}

static void report(double seconds, int64_t cpu_us) {
    printf("{\"records\": %lld, \"seconds\": %.6f, \"p50_ms\": %.3f, \"p99_ms\": %.3f, ", (long long)acknowledged,
           seconds, percentile_ms(50), percentile_ms(99));
    printf("\"consumed\": %lld, \"fetches\": %lld, \"lag_max\": %lld, \"client_cpu\": %.3f, \"acknowledged\": [",
           (long long)consumed, (long long)fetches, (long long)lag_max, (double)cpu_us / 1e6);
    for (int i = 0; i < partition_count; i++) printf("%s%lld", i ? ", " : "", (long long)partitions[i].acknowledged);
    puts("]}");
}

static void on_alarm(int number) {
    static const char message[] = "timed out: a response or a record is missing\n";
    (void)number;
    (void)!write(STDERR_FILENO, message, sizeof message - 1);
    _exit(1);
}

static _Noreturn void usage(void) {
    fputs("usage: small_requests_load PORT TOPIC PARTITIONS PRODUCERS CONSUMERS SECONDS plain|idempotent\n", stderr);
    exit(2);
}

static double number(const char *text, double min, double max) {
    char *end;
    double value = strtod(text, &end);
    if (end == text || *end || !(value >= min && value <= max)) usage();
    return value;
}

int main(int argc, char **argv) {
    if (argc != 8 || strlen(argv[2]) > TOPIC_BYTES_MAX) usage();
    port = (int)number(argv[1], 1, 65535);
    topic = argv[2];
    partition_count = (int)number(argv[3], 1, CLIENTS_MAX);
    producer_count = (int)number(argv[4], 1, CLIENTS_MAX);
    consumer_count = (int)number(argv[5], 0, CLIENTS_MAX);
    double seconds = number(argv[6], 0, 3600);
    idempotent = !strcmp(argv[7], "idempotent");
    if (!idempotent && strcmp(argv[7], "plain")) usage();
    signal(SIGALRM, on_alarm);
    alarm((unsigned)seconds + GRACE_SECONDS);

    partitions = allocate((size_t)partition_count, sizeof *partitions);
    producers = allocate((size_t)producer_count, sizeof *producers);
    consumers = allocate((size_t)consumer_count, sizeof *consumers);
    struct client admin = {0};
    open_client(&admin, "admin", 0);
    read_metadata(&admin);
    for (int i = 0; i < partition_count; i++) partitions[i].start_offset = end_offset(&admin, i);
    for (int i = 0; i < producer_count; i++) {
        open_client(&producers[i], "producer", i);
        if (idempotent) init_producer_id(&producers[i]);
    }
    for (int i = 0; i < consumer_count; i++) {
        open_client(&consumers[i], "consumer", i);
        consumers[i].is_consumer = true;
    }

    int64_t cpu_before_us = clock_us(CLOCK_PROCESS_CPUTIME_ID);
    seconds = run(seconds);
    int64_t cpu_us = clock_us(CLOCK_PROCESS_CPUTIME_ID) - cpu_before_us;
    for (int i = 0; i < consumer_count; i++)
        if (consumers[i].session_id) close_session(&admin, consumers[i].session_id);
    report(seconds, cpu_us);
    return 0;
}
