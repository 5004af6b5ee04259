# RabbitMQ, without Debian's wrappers, which switch to another user.
ln -sr usr/lib/rabbitmq/lib/*/sbin/* usr/local/bin/
install -d -m 1777 etc/rabbitmq var/lib/rabbitmq var/log/rabbitmq
# Erlang looks for its cookie in the home folder.
sed -i s,/data,/var/lib/rabbitmq, etc/passwd
